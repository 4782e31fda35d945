package agenttest

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// Views is a fake state that returns a series of views. It supports only View.
type Views struct {
	unused
	Next []state.View
}

// View returns the next view. The last one repeats.
func (v *Views) View() state.View {
	now := v.Next[0]
	if len(v.Next) > 1 {
		v.Next = v.Next[1:]
	}
	return now
}

// Placed returns a mesh of five nodes, before and after the pod redis has moved from ams1 to fra.
func Placed(t *testing.T) (before, after state.View) {
	m := state.New()
	apply := func(c state.Command) {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for i, name := range []string{"ams1", "ams2", "fra", "fra2", "fra3"} {
		addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 77, byte(i), 1}), 7400)
		site := strings.TrimRight(name, "123")
		apply(state.RegisterNode{Node: state.Node{Name: name, Site: site + "-site", Addr: addr}})
	}
	image := state.Digest("sha256:" + strings.Repeat("a", 64))
	apply(state.CreatePod{Name: "redis", UID: "u1", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main", Layers: []state.Digest{image}}}, Node: "ams1"})
	apply(state.CreatePod{Name: "other", UID: "u2", Manifest: []byte(`{}`), Containers: []state.Container{{Name: "main", Layers: []state.Digest{image}}}, Node: "fra"})
	before = m.View()
	apply(state.Reserve{Migration: "m1", Pod: "redis", Source: "ams1", Target: "fra"})
	apply(state.Activate{Migration: "m1", Node: "fra", Epoch: 2})
	apply(state.Complete{Migration: "m1", Node: "fra"})
	return before, m.View()
}

// Lagging is a fake state whose Sync skips to the next view.
type Lagging struct{ Views }

// Sync drops the current view.
func (b *Lagging) Sync(context.Context) error {
	b.Next = b.Next[1:]
	return nil
}

// Leader is a fake Raft leader on a local state machine. It considers the nodes in Lost to be down.
type Leader struct {
	Machine *state.Machine
	Lost    []string
}

// FailOver applies the commands that decide returns for the lost nodes.
func (l *Leader) FailOver(decide func(state.View, state.Loss) []state.Command) (outcomes []quorum.Outcome) {
	if len(l.Lost) == 0 {
		return nil
	}
	for _, c := range decide(l.Machine.View(), state.Loss{Nodes: l.Lost, Term: 3, At: time.Unix(1000, 0)}) {
		outcomes = append(outcomes, quorum.Outcome{Command: c, Result: l.Machine.Apply(c)})
	}
	return outcomes
}

// ThreeNodes returns a mesh of ams, fra and nyc, led by ams. On fra it has the pod "plain", and a pod with a failover policy
// for each name in leased.
func ThreeNodes(t *testing.T, leased ...string) *Leader {
	t.Helper()
	l := &Leader{Machine: state.New()}
	commands := []state.Command{state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, state.Reign{Server: "ams", Term: 3}}
	for _, name := range []string{"ams", "fra", "nyc"} {
		commands = append(commands, state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Capacity: state.Resources{CPU: 1000, Memory: 1 << 30},
		}})
	}
	for _, name := range append([]string{"plain"}, leased...) {
		c := state.CreatePod{
			Name: name, UID: "u-" + name, Manifest: []byte(`{}`), Node: "fra", Needs: state.Needs{CPU: 300}, Failover: state.FailoverRestart,
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		}
		if name == "plain" {
			c.Failover = state.FailoverNone
		}
		commands = append(commands, c)
	}
	for _, c := range commands {
		r := l.Machine.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	return l
}

// Away returns a readiness function that reports the given nodes as unreachable.
func Away(nodes ...string) func(node string) string {
	return func(node string) string {
		if slices.Contains(nodes, node) {
			return "it does not answer"
		}
		return ""
	}
}

// NoQuorum is a fake state that can't reach a majority.
type NoQuorum struct{ unused }

// Sync fails.
func (NoQuorum) Sync(context.Context) error { return errors.New("no majority") }

// Propose blocks until ctx ends.
func (NoQuorum) Propose(ctx context.Context, _ state.Command) (state.Result, error) {
	<-ctx.Done()
	return state.Result{}, ctx.Err()
}

// Unchanging is a fake state that never signals a change.
type Unchanging struct{ Views }

// Watch returns a nil channel.
func (*Unchanging) Watch(context.Context) <-chan struct{} { return nil }

// unused supplies the state methods that a fake lacks. Calling one panics.
type unused interface {
	Propose(ctx context.Context, c state.Command) (state.Result, error)
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	Sync(ctx context.Context) error
}

// Instant is a fake state that commits every command at once.
type Instant struct {
	mu       sync.Mutex
	Machine  *state.Machine
	watchers []chan struct{}
}

// Propose applies a command and notifies the watchers.
func (l *Instant) Propose(_ context.Context, c state.Command) (state.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.Machine.Apply(c)
	for _, w := range l.watchers {
		select {
		case w <- struct{}{}:
		default:
		}
	}
	return r, nil
}

// View returns the current state.
func (l *Instant) View() state.View {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Machine.View()
}

// Watch returns a channel that signals at once and after each command.
func (l *Instant) Watch(context.Context) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := make(chan struct{}, 1)
	w <- struct{}{}
	l.watchers = append(l.watchers, w)
	return w
}

// Await returns the first view that satisfies ok.
func (l *Instant) Await(ctx context.Context, ok func(state.View) bool) (state.View, error) {
	for changed := l.Watch(ctx); ; {
		select {
		case <-changed:
			if v := l.View(); ok(v) {
				return v, nil
			}
		case <-ctx.Done():
			return state.View{}, ctx.Err()
		}
	}
}

// Sync does nothing, since the state is always current.
func (l *Instant) Sync(context.Context) error { return nil }

// NoState returns the view of a node whose Raft has not started.
func NoState() state.View { return state.View{} }
