package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/drover-mesh/drover/internal/traversal"
)

// NAT is what tunnels need to reach nodes behind NAT, or to leave one.
type NAT struct {
	Node   string
	Addr   netip.Addr // this node's, in the mesh
	Hidden bool       // this node accepts no connections, so its tunnels run in user space and find their paths
	RunDir string     // for the sockets of the processes
	Inner  []netip.Prefix
	// RelayRate limits what this node relays, in bytes per second. Zero is unlimited.
	RelayRate int64
}

// relayPort returns the first UDP port after those of WireGuard that the overlay does not use.
func (c Config) relayPort() uint16 {
	if c.Port+slots == c.VXLAN {
		return c.VXLAN + 1
	}
	return c.Port + slots
}

// RelayPort returns the UDP port of the mesh's relays.
func (t *Tunnels) RelayPort() uint16 { return t.cfg.relayPort() }

func relaySocket(runDir string) string { return filepath.Join(runDir, "relay.sock") }

func hiddenSocket(runDir string, slot int) string {
	return filepath.Join(runDir, fmt.Sprintf("wg%d.sock", slot))
}

func (t *Tunnels) socketOf(e *end) string { return hiddenSocket(t.cfg.NAT.RunDir, e.slot) }

// plan describes the peers of some ends.
func (t *Tunnels) plan(ends ...*end) *traversal.Plan {
	n := t.cfg.NAT
	plan := &traversal.Plan{Node: n.Node, Self: n.Addr, RelayPort: t.cfg.relayPort(), Inner: n.Inner, Rate: n.RelayRate}
	for _, e := range ends {
		out := traversal.End{Private: e.private[:]}
		if !n.Hidden { // a hidden node may reach this one only by way of its relay
			public := e.private.PublicKey()
			out.Peers = append(out.Peers, traversal.Peer{Node: n.Node, Addr: n.Addr, Key: public[:], Port: e.Port})
		}
		for _, p := range t.peers {
			other, ok := p.end(e.Generation)
			if key, err := wgtypes.ParseKey(other.Key); ok && err == nil {
				out.Peers = append(out.Peers, traversal.Peer{
					Node: p.Node, Addr: p.Underlay, Key: key[:], Port: other.Port, Endpoints: p.Endpoints, Hidden: p.Hidden, Relay: p.Relay,
				})
			}
		}
		plan.Ends = append(plan.Ends, out)
	}
	return plan
}

// setRelay runs a relay while the mesh has hidden nodes and this one is not.
func (t *Tunnels) setRelay(ctx context.Context) error {
	if t.cfg.NAT.RunDir == "" {
		return nil
	}
	socket := relaySocket(t.cfg.NAT.RunDir)
	if t.cfg.NAT.Hidden || !slices.ContainsFunc(t.peers, func(p Peer) bool { return p.Hidden }) {
		t.relay.unwatch()
		return traversal.Stop(ctx, socket)
	}
	_, err := traversal.Call(ctx, socket, t.plan(t.ends...))
	if errors.Is(err, traversal.ErrNotRunning) {
		t.relay.unwatch()
		if err = start(ctx, slices.Concat(t.cfg.Program, []string{"--relay", fmt.Sprint(t.cfg.relayPort()), "--control", socket})); err == nil {
			t.cfg.Log.Info("started the relay for nodes behind NAT", "port", t.cfg.relayPort())
			_, err = traversal.Call(ctx, socket, t.plan(t.ends...))
		}
	}
	if err != nil {
		return err
	}
	return t.watch(&t.relay, socket)
}

// Traversal returns the paths of a hidden node, or the counters of another node's relay.
func (t *Tunnels) Traversal(ctx context.Context) (traversal.Status, error) {
	t.mu.Lock()
	socket, relays, err := relaySocket(t.cfg.NAT.RunDir), t.relay.control != nil, t.relayErr
	if t.cfg.NAT.Hidden {
		socket = t.socketOf(t.ends[0])
	}
	t.mu.Unlock()
	if !relays && !t.cfg.NAT.Hidden {
		return traversal.Status{}, err
	}
	return traversal.Call(ctx, socket, nil)
}

// Working reports whether the tunnel to a node had a recent handshake at the last Set.
func (t *Tunnels) Working(node string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.peers, func(p Peer) bool { return p.Node == node })
	return i >= 0 && slices.ContainsFunc(t.ends, func(e *end) bool {
		other, _ := t.peers[i].end(e.Generation)
		return time.Since(e.met[other.Key].last) < silence
	})
}

// StopTraversal ends the relay, or a hidden node's tunnels, on a host that has no agent.
func StopTraversal(ctx context.Context, runDir string) error {
	err := traversal.Stop(ctx, relaySocket(runDir))
	for slot := range slots {
		err = errors.Join(err, traversal.Stop(ctx, hiddenSocket(runDir, slot)))
	}
	return err
}

// RunRelay is the main function of a relay. It prints one line to standard output when it is ready, and returns when it is told to.
func RunRelay(port uint16, control string) error {
	avoidOOMKiller()
	relay, err := traversal.Listen(port)
	if err != nil {
		return err
	}
	listener, err := traversal.ListenControl(control)
	if err == nil {
		err = detach()
	}
	if err == nil {
		traversal.Serve(listener, relay)
	}
	return errors.Join(err, relay.Close())
}
