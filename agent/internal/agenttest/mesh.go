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

// Views is a ledger whose node hears something new each time it looks. Nothing can be proposed.
type Views struct {
	unused
	Next []state.View
}

func (v *Views) View() state.View {
	now := v.Next[0]
	if len(v.Next) > 1 {
		v.Next = v.Next[1:]
	}
	return now
}

// Placed is a mesh of five nodes at two sites with a pod at ams1, as it is and once the pod is at fra.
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

// Lagging is a ledger whose view stands still until it is told to catch up.
type Lagging struct{ Views }

func (b *Lagging) Sync(context.Context) error {
	b.Next = b.Next[1:]
	return nil
}

// Leader is a leader of a mesh of one machine that has lost some nodes.
type Leader struct {
	Machine *state.Machine
	Lost    []string
}

func (l *Leader) FailOver(decide func(state.View, state.Loss) []state.Command) (outcomes []quorum.Outcome) {
	if len(l.Lost) == 0 {
		return nil
	}
	for _, c := range decide(l.Machine.View(), state.Loss{Nodes: l.Lost, Term: 3, At: time.Unix(1000, 0)}) {
		outcomes = append(outcomes, quorum.Outcome{Command: c, Result: l.Machine.Apply(c)})
	}
	return outcomes
}

// ThreeNodes is a mesh of ams, fra and nyc in the reign of ams, with pods on fra: those that are named need a lease.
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

// Away says of some nodes that they don't answer.
func Away(nodes ...string) func(node string) string {
	return func(node string) string {
		if slices.Contains(nodes, node) {
			return "it does not answer"
		}
		return ""
	}
}

// NoQuorum is a ledger without a majority.
type NoQuorum struct{ unused }

func (NoQuorum) Sync(context.Context) error { return errors.New("no majority") }

func (NoQuorum) Propose(ctx context.Context, _ state.Command) (state.Result, error) {
	<-ctx.Done()
	return state.Result{}, ctx.Err()
}

// Unchanging is a ledger of which there is no news.
type Unchanging struct{ Views }

func (*Unchanging) Watch(context.Context) <-chan struct{} { return nil }

// unused stands for the methods of the committed state that a fake lacks. Calling one panics.
type unused interface {
	Propose(ctx context.Context, c state.Command) (state.Result, error)
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
	Sync(ctx context.Context) error
}

// Instant is a committed state that commits every command at once.
type Instant struct {
	mu       sync.Mutex
	Machine  *state.Machine
	watchers []chan struct{}
}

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

func (l *Instant) View() state.View {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Machine.View()
}

func (l *Instant) Watch(context.Context) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := make(chan struct{}, 1)
	w <- struct{}{}
	l.watchers = append(l.watchers, w)
	return w
}

func (l *Instant) Sync(context.Context) error { return nil }
