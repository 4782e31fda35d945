package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	askAtOnce   = 16
	dialTimeout = 5 * time.Second
	askTimeout  = 5 * time.Minute
	maxRounds   = 16
	maxNodes    = 10000
	// maxCounter keeps a reported index, term or generation far from overflow.
	maxCounter = 1 << 48
)

// A contact says where a node is, and which of its certificates are valid.
type contact struct {
	addr      netip.AddrPort
	enrolment state.Enrolment
	source    string // who says so
}

// A report is a node's answer.
type report struct {
	asked      contact
	err        error
	view       state.View
	digest     [sha256.Size]byte // of the snapshot
	generation uint64
	gossipKeys [][]byte
}

// A survey asks each node of a mesh for its last state.
type survey struct {
	archive *Archive
	lost    []string
	ask     func(ctx context.Context, node string, c contact) (*droverv1.LastState, error)

	contacts map[string]contact
	mu       sync.Mutex
	reports  map[string]report
	views    map[[sha256.Size]byte]state.View // most nodes report the same one
}

const (
	restoring = "restoring the mesh"
	theBackup = "the backup"
)

// run fails unless every node has reported or is lost. Reports may name further nodes, or revoke a host that has reported.
func (s *survey) run(ctx context.Context) error {
	s.contacts, s.reports, s.views = map[string]contact{}, map[string]report{}, map[[sha256.Size]byte]state.View{}
	s.learn(theBackup, s.archive.View)
	for range maxRounds {
		var due []string
		for _, node := range s.awaited() {
			if r, ok := s.reports[node]; !ok || r.asked != s.contacts[node] {
				due = append(due, node)
			}
		}
		if len(due) == 0 {
			if err := s.complete(); err != nil {
				return err
			}
			return s.checkServersLost(ctx)
		}
		task.TellAll(ctx, due, task.Bounds{Timeout: askTimeout, AtOnce: askAtOnce}, func(ctx context.Context, node string) error {
			s.visit(ctx, node) // its report holds the error
			return nil
		})
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, node := range s.ahead() {
			s.learn(node, s.reports[node].view)
		}
	}
	return errors.New("the nodes keep changing their reports")
}

func (s *survey) awaited() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.contacts)), func(node string) bool {
		return node == s.archive.Config.Node || slices.Contains(s.lost, node)
	})
}

// ahead returns the nodes whose state is newer than the backup, the newest last.
func (s *survey) ahead() []string {
	nodes := slices.DeleteFunc(s.awaited(), func(node string) bool { return !s.reports[node].view.NewerThan(s.archive.View) })
	slices.SortStableFunc(nodes, func(a, b string) int {
		switch x, y := s.reports[a].view, s.reports[b].view; {
		case x.NewerThan(y):
			return 1
		case y.NewerThan(x):
			return -1
		}
		return 0
	})
	return nodes
}

// learn records the nodes of v. It never takes back a revocation, and takes none of a node from that node itself.
func (s *survey) learn(source string, v state.View) {
	for _, n := range v.Nodes() {
		if c, known := s.contacts[n.Name]; !known || c.addr != n.Addr && n.Name != source {
			c.addr, c.source = n.Addr, source
			s.contacts[n.Name] = c
		}
	}
	for _, e := range v.Enrolments() {
		if c, known := s.contacts[e.Node]; known && e.Node != source && e.Supersedes(c.enrolment) {
			c.enrolment, c.source = e, source
			s.contacts[e.Node] = c
		}
	}
}

func (s *survey) visit(ctx context.Context, node string) {
	r := report{asked: s.contacts[node], err: errors.New("it was removed from the mesh")}
	var last *droverv1.LastState
	if !r.asked.enrolment.Removed {
		last, r.err = s.ask(ctx, node, r.asked)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.err == nil {
		r.err = s.read(&r, last)
	}
	s.reports[node] = r
}

func (s *survey) read(r *report, last *droverv1.LastState) (err error) {
	digest := sha256.Sum256(last.GetSnapshot())
	v, seen := s.views[digest]
	if !seen {
		if v, err = parseState(last.GetSnapshot()); err != nil {
			return err
		}
		s.views[digest] = v
	}
	switch nodes := v.Nodes(); {
	case last.GetLeader() != "":
		return fmt.Errorf("it still has the leader %.64q, and a mesh that works must not be restored", last.GetLeader())
	case v.NewerThan(state.View{}) && v.MeshID() != s.archive.View.MeshID():
		return errors.New("it has the state of another mesh")
	case max(v.Index(), v.Reign().Term, last.GetGeneration()) > maxCounter, len(nodes) > maxNodes,
		slices.ContainsFunc(nodes, func(n state.Node) bool { return transport.CheckNode(n.Name) != nil }):
		return errors.New("it reports a state that no mesh can have")
	}
	r.view, r.digest, r.generation, r.gossipKeys = v, digest, last.GetGeneration(), last.GetGossipKeys()
	return nil
}

func (s *survey) complete() error {
	self := s.archive.Config.Node
	if c := s.contacts[self]; c.enrolment.Removed {
		return api.Errorf(api.FailedPrecondition, restoring, "%s made the backup, and %s says that it has since been removed", self, c.source).
			WithCure("use a backup of another server")
	}
	e := &api.Error{
		Code: api.FailedPrecondition, What: restoring, Why: "not every node has reported, so nothing was changed",
		Cure: "start their agents and try again; name hosts that are off for good with --lost NODE,...",
	}
	for _, node := range s.awaited() {
		if r := s.reports[node]; r.err != nil {
			why := fmt.Sprintf("%.300s (at %s, according to %s)", r.err, r.asked.addr, r.asked.source)
			e.Violations = append(e.Violations, api.Violation{Field: node, Why: why})
		}
	}
	if len(e.Violations) > 0 {
		return e
	}
	for _, node := range s.lost {
		if _, known := s.contacts[node]; !known || node == self {
			return api.Errorf(api.InvalidArgument, restoring, "--lost %q is not another node of the mesh; this host becomes %s", node, self)
		}
	}
	return nil
}

// checkServersLost refuses to make a second mesh beside servers that still work.
func (s *survey) checkServersLost(ctx context.Context) error {
	var lost []string
	for _, n := range s.archive.View.Nodes() {
		if _, asked := s.reports[n.Name]; !asked && n.Server {
			lost = append(lost, n.Name)
		}
	}
	ask := func(ctx context.Context, node string) (*droverv1.LastState, error) {
		return s.ask(ctx, node, s.contacts[node])
	}
	for _, a := range task.AskAll(ctx, lost, task.Bounds{Timeout: askTimeout}, ask) {
		if a.Err == nil && a.Value.GetLeader() != "" {
			return api.Errorf(api.FailedPrecondition, restoring, "the server %s is running and has a leader", a.Node).
				WithCure("a mesh that works needs no restore; to replace it anyway, switch off all its servers")
		}
	}
	return ctx.Err()
}

// A caller reaches nodes without gossip, whose key may have changed.
type caller struct {
	identity *transport.Identity
	from     netip.Addr
}

func (k caller) ask(ctx context.Context, node string, c contact) (*droverv1.LastState, error) {
	t, err := transport.Listen(transport.Config{
		Addr: netip.AddrPortFrom(k.from, 0), Identity: k.identity, Log: slog.New(slog.DiscardHandler),
		Resolve: func(string) (netip.AddrPort, error) { return c.addr, nil },
		Revoked: func(_ string, generation uint64) string { return c.enrolment.Revoked(generation) },
	})
	if err != nil {
		return nil, err
	}
	defer t.Close()
	peers := api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return t.Dial(ctx, node, transport.API)
	})
	return api.NewPeerClient(peers, k.identity.Node, node).GetLastState(ctx)
}
