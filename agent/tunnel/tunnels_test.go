package tunnel

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// mesh is nodes whose devices are only thought of.
type mesh struct {
	t     *testing.T
	nodes []*node
}

type node struct {
	*Tunnels
	name    string
	known   []state.Tunnel             // its ends, as committed
	devices map[uint64]map[string]bool // keys of the peers that a device knows, by generation
}

func newMesh(t *testing.T, nodes int) *mesh {
	m := &mesh{t: t}
	for i := range nodes {
		n := &node{name: fmt.Sprint("n", i), devices: map[uint64]map[string]bool{}}
		var err error
		n.Tunnels, err = Open(Config{Dir: t.TempDir(), Port: 51820, Log: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		n.guard = func() error { return nil }
		n.set = func(_ context.Context, e *end, _ int) error { return m.set(n, e) }
		n.known = n.Ends()
		m.nodes = append(m.nodes, n)
	}
	return m
}

// set configures a device that is thought of. Hands are shaken where both ends know each other.
func (m *mesh) set(n *node, e *end) error {
	keys := map[string]bool{}
	for _, p := range n.peers {
		if other, ok := p.end(e.Generation); ok {
			keys[other.Key] = true
			for _, o := range m.nodes {
				if o.name == p.Node && o.devices[e.Generation][e.Key] {
					e.met[other.Key] = peerTimes{last: time.Now()}
				}
			}
		}
	}
	n.devices[e.Generation] = keys
	return nil
}

// step lets one node look at what is committed, and maybe say what it has.
func (m *mesh) step(n *node, say bool) {
	m.t.Helper()
	var peers []Peer
	for i, o := range m.nodes {
		if o != n {
			peers = append(peers, Peer{Node: o.name, Underlay: netip.AddrFrom4([4]byte{10, 77, 0, byte(i)}), Tunnels: o.known})
		}
	}
	_, err := n.Set(m.t.Context(), 1440, peers)
	require.NoError(m.t, err)
	for generation := range n.devices {
		if !n.has(generation) {
			delete(n.devices, generation)
		}
	}
	for _, from := range m.nodes {
		for _, to := range m.nodes {
			if from != to && from.by != nil {
				m.requireReached(from, to, from.by[to.name])
			}
		}
	}
	if say {
		n.known = n.Ends()
	}
}

func (n *node) has(generation uint64) bool {
	for _, e := range n.ends {
		if e.Generation == generation {
			return true
		}
	}
	return false
}

// requireReached wants that a peer knows the key with which it is sent to.
func (m *mesh) requireReached(from, to *node, device string) {
	m.t.Helper()
	for _, e := range from.ends {
		if e.device() == device {
			require.Truef(m.t, to.devices[e.Generation][e.Key], "%s sends to %s by generation %d, whose key is not known there", from.name, to.name, e.Generation)
			return
		}
	}
	require.Failf(m.t, "no way", "from %s to %s by %q", from.name, to.name, device)
}

// Keys are changed while everybody hears of it at another time, and at no moment does anybody send with a key that isn't known.
func TestKeysAreChangedWithoutAGap(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			m := newMesh(t, 2+random.IntN(3))
			for _, n := range m.nodes { // so that all know all before anybody sends
				n.devices[1] = map[string]bool{}
				for _, o := range m.nodes {
					n.devices[1][o.known[0].Key] = true
				}
			}
			for round := uint64(2); round < 5; round++ {
				for _, n := range m.nodes {
					m.step(n, true)
				}
				first := m.nodes[random.IntN(len(m.nodes))]
				require.NoError(t, first.Rotate())
				require.Error(t, first.Rotate(), "twice")
				for steps := 0; !m.settled(round); steps++ {
					require.Less(t, steps, 1000, "it comes to no end")
					m.step(m.nodes[random.IntN(len(m.nodes))], random.IntN(2) == 0)
				}
			}
		})
	}
}

// settled says that all nodes have one end, of that generation, and know so of each other.
func (m *mesh) settled(generation uint64) bool {
	for _, n := range m.nodes {
		if len(n.ends) != 1 || n.ends[0].Generation != generation || len(n.known) != 1 || n.known[0] != n.ends[0].Tunnel {
			return false
		}
	}
	return true
}

func TestKeysOutliveTheAgent(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Port: 51820}
	first, err := Open(cfg)
	require.NoError(t, err)
	require.NoError(t, first.Rotate())
	again, err := Open(cfg)
	require.NoError(t, err)
	require.Equal(t, first.Ends(), again.Ends())
	require.Len(t, again.Ends(), 2)
	require.NotEqual(t, again.Ends()[0].Port, again.Ends()[1].Port)
}
