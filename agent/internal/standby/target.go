package standby

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// chooseNode is the node that gets the standby of a pod: the one that has the last or is getting it, as long as it will do, else the best there is.
func (m *Manager) chooseNode(s state.Pod, r *renewal) (string, error) {
	v, ready := m.State.View(), m.Readiness()
	ask := state.Request{Pod: &s, To: s.Standby.To, Ready: ready, Exclude: map[string]string{s.Node: "the pod runs there"}}
	maps.Copy(ask.Exclude, r.refusing)
	d := state.Schedule(v, ask)
	elsewhere := func(f state.Fit) bool { return f.Node != s.Node }
	if ask.To != "" && !slices.ContainsFunc(d.Nodes, elsewhere) { // it has come to where its standby was to be
		ask.To = ""
		d = state.Schedule(v, ask)
	}
	has := s.Standby.Node
	if r.chain.Undelivered() {
		has = r.node
	}
	for _, f := range d.Nodes {
		if f.Node != has {
			continue
		}
		if f.Fits {
			r.missingSince = time.Time{}
			return f.Node, nil
		}
		// Another node would need all of the pod, and this one's agent may only be restarted. Answers that wait for a standby can't wait for that.
		if why := ready(f.Node); why != "" && !s.CommitsOutput() {
			if r.missingSince = cmp.Or(r.missingSince, time.Now()); time.Since(r.missingSince) < r.nodeTimeout() {
				return "", fmt.Errorf("waiting for %s, which was to get it: %s", f.Node, why)
			}
		}
	}
	if d.Node == "" {
		r.refusing = nil // they are asked again
		return "", cluster.Unschedulable("keeping a standby of pod "+s.Name, v, ask, d)
	}
	return d.Node, nil
}

// nodeTimeout is how long the node is waited for that is missed. If all of the pod was on its way there, another node would take as long to get as far.
func (r *renewal) nodeTimeout() time.Duration {
	if !r.chain.FirstUndelivered() {
		return linkTimeout
	}
	return min(max(r.missingSince.Sub(r.chain.Last.Taken), linkTimeout), partialTimeout)
}

// unableError says that a node couldn't run a pod.
type unableError struct {
	node string
	why  migrate.Refusal
}

func (e *unableError) Error() string {
	return fmt.Sprintf("%s couldn't run the pod: %s", e.node, e.why)
}

// refusedBy has the next try go to another node if err says that this one is unable, and returns err.
func (r *renewal) refusedBy(node string, err error) error {
	if unable, ok := errors.AsType[*unableError](err); ok {
		if r.refusing == nil {
			r.refusing = map[string]string{}
		}
		r.refusing[node] = unable.why.String()
	}
	return err
}

// CheckTarget returns an error if no node can take the standby that a pod asks for.
func (m *Manager) CheckTarget(s state.Pod) error {
	_, err := m.chooseNode(s, &renewal{})
	return err
}
