package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/drover-mesh/drover/state"
)

// Overhead is what a tunnel adds to a packet, in bytes: 20 of IPv4, 8 of UDP, 32 of WireGuard (its paper, section 5.4.6).
const Overhead = 60

// Config configures this host's tunnel ends.
type Config struct {
	Dir     string       // holds the private keys; root only
	Port    uint16       // UDP; generations alternate between this port and the next
	VXLAN   uint16       // UDP port of the overlay that the tunnels carry
	VNI     uint32       // its network identifier
	Program []string     // command that runs a user-space tunnel; `--device NAME` is appended. See Run
	Log     *slog.Logger // for events that are not returned as errors
	NAT     NAT
}

// Peer is another node.
type Peer struct {
	Node     string
	Underlay netip.Addr     // IPv4; also the source address of its packets inside the tunnel
	Tunnels  []state.Tunnel // as published in the committed state

	// Endpoints are where its tunnel is reached, the likeliest first, if that is not at Underlay. Unresolved means that they are not
	// known yet. A Hidden peer has none: it opens the tunnel, and registers at each peer that is a Relay.
	Endpoints                 []netip.Addr
	Unresolved, Hidden, Relay bool
}

// Tunnels manages this host's tunnel ends. The devices remain after Close.
type Tunnels struct {
	cfg Config
	due chan struct{}

	// Kernel operations, which tests replace.
	guard func() error
	set   func(ctx context.Context, e *end, mtu int) error

	mu       sync.Mutex
	ends     []*end // the older first
	peers    []Peer // of the last Set
	by       map[string]string
	checked  time.Time // time of the last successful reconcile; zero if one is needed
	guarded  bool
	relay    watched
	relayErr error
	watches  sync.WaitGroup
}

// Open loads this host's keys, or generates the first key.
func Open(cfg Config) (*Tunnels, error) {
	t := &Tunnels{cfg: cfg, due: make(chan struct{}, 1)}
	t.guard, t.set = t.dropUntunnelled, t.setDevice
	var err error
	if t.ends, err = loadEnds(cfg); err != nil {
		return nil, err
	}
	if len(t.ends) == 0 {
		return t, t.begin(1)
	}
	return t, nil
}

// Close releases what this process holds. The tunnels stay.
func (t *Tunnels) Close() error {
	t.mu.Lock()
	for _, e := range t.ends {
		e.unwatch()
	}
	t.relay.unwatch()
	t.mu.Unlock()
	t.watches.Wait()
	return nil
}

// Ends returns the ends that peers may send to, for publishing in the committed state.
func (t *Tunnels) Ends() []state.Tunnel {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []state.Tunnel
	for _, e := range t.ends {
		if !e.left {
			all = append(all, e.Tunnel)
		}
	}
	return all
}

// Due signals that Set should be called soon, because a tunnel process has exited or a key rotation has started.
func (t *Tunnels) Due() <-chan struct{} { return t.due }

func (t *Tunnels) wake() {
	select {
	case t.due <- struct{}{}:
	default:
	}
}

// Changing reports whether a key rotation is in progress, and which peers have not finished it. Each Set advances the rotation.
func (t *Tunnels) Changing() (going bool, behind []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	newest := t.ends[len(t.ends)-1].Generation
	for _, p := range t.peers {
		if len(p.Tunnels) != 1 || p.Tunnels[0].Generation != newest {
			behind = append(behind, p.Node)
		}
	}
	return len(t.ends) > 1, behind
}

// Settled reports whether no key rotation is in progress and the last Set succeeded.
func (t *Tunnels) Settled() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.ends) == 1 && !t.checked.IsZero()
}

// silence is how long a tunnel may go without a handshake before it counts as broken. WireGuard handshakes every two minutes
// and drops a session after three.
const silence = 200 * time.Second

// Silent returns the peers whose tunnels have had no recent handshake.
func (t *Tunnels) Silent() (nodes []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.peers {
		heard := false
		for _, e := range t.ends {
			other, _ := p.end(e.Generation)
			m := e.met[other.Key]
			heard = heard || m.since.IsZero() || time.Since(m.last) < silence || time.Since(m.since) < 2*keepalive
		}
		if !heard {
			nodes = append(nodes, p.Node)
		}
	}
	return nodes
}

// Rotate starts a key rotation on all nodes.
func (t *Tunnels) Rotate() error {
	if going, behind := t.Changing(); going || len(behind) > 0 {
		return fmt.Errorf("they are being changed already, which waits for %s", strings.Join(behind, ", "))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.wake()
	return t.begin(t.ends[len(t.ends)-1].Generation + 1)
}

// checkEvery is how long Set assumes that the devices are unchanged.
const checkEvery = 5 * time.Second

// Set reconciles the tunnels with exactly these peers. It returns the device to use for each peer that has one yet. mtu is the
// devices' MTU. Calling Set again is harmless, repairs broken devices and advances a key rotation.
func (t *Tunnels) Set(ctx context.Context, mtu int, peers []Peer) (map[string]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.EqualFunc(peers, t.peers, samePeer) && len(t.ends) == 1 && time.Since(t.checked) < checkEvery {
		return t.by, nil
	}
	t.peers, t.by, t.checked = peers, map[string]string{}, time.Time{}
	if err := t.guard(); err != nil {
		return nil, err
	}
	errs := []error{t.follow()}
	for _, e := range t.ends {
		if err := t.set(ctx, e, mtu); err != nil {
			errs = append(errs, fmt.Errorf("tunnel %s: %w", e.device(), err))
		}
	}
	t.choose()
	errs = append(errs, t.retire())
	if t.relayErr = t.setRelay(ctx); t.relayErr != nil { // the tunnels work without it
		t.relayErr = fmt.Errorf("the relay for nodes behind NAT does not run: %w", t.relayErr)
	}
	err := errors.Join(errs...)
	if err == nil {
		t.checked = time.Now()
	}
	return t.by, err
}

func samePeer(a, b Peer) bool {
	return a.Node == b.Node && a.Underlay == b.Underlay && slices.Equal(a.Tunnels, b.Tunnels) &&
		slices.Equal(a.Endpoints, b.Endpoints) && a.Unresolved == b.Unresolved && a.Hidden == b.Hidden && a.Relay == b.Relay
}

// follow creates an end of the newest generation that any peer has.
func (t *Tunnels) follow() error {
	newest := uint64(0)
	for _, p := range t.peers {
		for _, other := range p.Tunnels {
			newest = max(newest, other.Generation)
		}
	}
	if len(t.ends) > 1 || newest <= t.ends[0].Generation {
		return nil
	}
	return t.begin(newest)
}

// choose picks the end to use for each peer: the newest that has completed a handshake, or else the oldest that both sides
// have.
func (t *Tunnels) choose() {
	for _, p := range t.peers {
		var chosen *end
		for _, e := range t.ends {
			other, ok := p.end(e.Generation)
			if ok && (chosen == nil || !e.met[other.Key].last.IsZero()) {
				chosen = e
			}
		}
		if chosen != nil {
			t.by[p.Node] = chosen.device()
		}
	}
}

// end returns the peer's end of that generation.
func (p Peer) end(generation uint64) (state.Tunnel, bool) {
	i := slices.IndexFunc(p.Tunnels, func(x state.Tunnel) bool { return x.Generation == generation })
	if i < 0 {
		return state.Tunnel{}, false
	}
	return p.Tunnels[i], true
}

// retire stops publishing the older end once this node no longer sends through it, and removes it once no peer does.
func (t *Tunnels) retire() error {
	if len(t.ends) < 2 {
		return nil
	}
	old, used := t.ends[0], false
	old.left = true
	for _, p := range t.peers {
		_, has := p.end(old.Generation)
		used = used || has
		old.left = old.left && t.by[p.Node] != old.device() && len(p.Tunnels) > 0
	}
	if used || !old.left {
		return nil
	}
	t.cfg.Log.Info("the keys of tunnels are changed", "generation", t.ends[1].Generation)
	old.unwatch()
	if err := old.remove(t.cfg.Dir); err != nil {
		return err
	}
	t.ends = t.ends[1:]
	return nil
}

// begin creates an end of that generation with a new key.
func (t *Tunnels) begin(generation uint64) error {
	slot := 0
	if len(t.ends) > 0 {
		slot = 1 - t.ends[0].slot
	}
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return fmt.Errorf("making a key for tunnels: %w", err)
	}
	e := newEnd(t.cfg, slot, generation, key)
	if err := e.save(t.cfg.Dir); err != nil {
		return err
	}
	t.ends = append(t.ends, e)
	slices.SortFunc(t.ends, func(a, b *end) int { return cmp.Compare(a.Generation, b.Generation) })
	return nil
}
