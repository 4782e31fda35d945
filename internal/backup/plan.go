package backup

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// A Plan says which state a restore continues from.
type Plan struct {
	Created time.Time `json:"backup_created"`
	// From are the nodes that have that state, or none if it is the backup's. Others have reported a different one.
	From   []string `json:"from"`
	Others []string `json:"others"`
	// Changes are its differences from the backup.
	Changes []Change `json:"changes"`
	// Accept is set if an admin must review the plan: it rests on the word of a strict mesh's nodes, or a node has no state. It is
	// a digest of the state, so a node can't change its report after the review.
	Accept string   `json:"accept,omitempty"`
	Notes  []string `json:"notes"`

	rebuild    state.Rebuild
	incomplete bool // a node has no state
	generation uint64
	gossipKeys [][]byte
}

func (s *survey) plan() (*Plan, error) {
	a := s.archive
	// Nothing here depends on the clock or on the new key, so that the same reports give the same digest.
	unchanged := state.Rebuild{
		Backup: a.View, Newest: a.View, Server: state.Enrolment{Node: a.Config.Node}, Lost: slices.Sorted(slices.Values(s.lost)), At: a.Created,
	}
	p := &Plan{Created: a.Created, From: []string{}, Others: []string{}, Notes: []string{}, rebuild: unchanged, generation: a.Generation}
	source := theBackup
	for _, node := range s.ahead() {
		if r := s.reports[node]; r.digest != s.reports[source].digest {
			source, p.rebuild.Newest, p.rebuild.Reported = node, r.view, append(p.rebuild.Reported, r.view)
		}
	}
	if err := checkEpochs(source, p.rebuild.Newest, theBackup, a.View); err != nil {
		return nil, err
	}
	for _, node := range s.ahead() {
		if err := checkEpochs(source, p.rebuild.Newest, node, s.reports[node].view); err != nil {
			return nil, err
		}
	}
	for _, node := range s.awaited() {
		r := s.reports[node]
		p.generation, p.gossipKeys = max(p.generation, r.generation), append(p.gossipKeys, r.gossipKeys...)
		if r.digest == s.reports[source].digest {
			p.From = append(p.From, node)
		} else {
			p.Others = append(p.Others, node)
		}
		if r.view.Index() == 0 {
			p.incomplete = true
			p.Notes = append(p.Notes, node+" has no saved state: pods and moves that only it knew of are not restored")
		}
	}
	return p, p.review(unchanged.View())
}

// checkEpochs refuses a newest state that would take a pod back to an earlier owner. No true history does that.
func checkEpochs(source string, newest state.View, other string, older state.View) error {
	for _, was := range older.Pods() {
		if is, ok := newest.PodByUID(was.UID); ok && (is.Epoch < was.Epoch || is.Epoch == was.Epoch && is.Node != was.Node) {
			return api.Errorf(api.FailedPrecondition, restoring, "%s claims the newest state, with pod %.64q on %.64q at epoch %d, but %s has it on %.64q at epoch %d",
				source, is.Name, is.Node, is.Epoch, other, was.Node, was.Epoch).
				WithCure("find out which node is wrong, switch it off, and name it with --lost")
		}
	}
	return nil
}

func (p *Plan) review(unchanged state.View) (err error) {
	r, v := p.rebuild, p.rebuild.View()
	if p.Changes, err = changes(unchanged, v); err != nil {
		return err
	}
	for _, node := range r.Lost {
		if _, kept := v.Node(node); kept {
			p.Notes = append(p.Notes, fmt.Sprintf("%[1]s is revoked, but has pods or volumes: after their failover, run drover node rm %[1]s --delete-pods", node))
		}
	}
	if r.LosesSecrets() {
		p.Notes = append(p.Notes, "the key for Secrets was rotated after the backup: delete and apply again each Secret that was made or changed after the backup")
	}
	p.Notes = append(p.Notes, "the lost servers have the CA key: unless their disks are destroyed, run drover mesh rotate-ca afterwards")
	if v.Strict() && len(p.From) > 0 {
		p.Notes = append(p.Notes, "users and tokens made after the backup are not restored")
	} else if !p.incomplete {
		return nil
	}
	snapshot, err := snapshotOf(v)
	p.Accept = fmt.Sprintf("%.20x", sha256.Sum256(snapshot))
	return err
}

// State returns the state from which the mesh continues.
func (p *Plan) State() state.View { return p.rebuild.Newest }
