// Package gossip discovers the other nodes of the mesh and reports their QUIC addresses and whether they are alive. It uses
// memberlist (SWIM with HashiCorp's extensions), encrypted and tuned for links between sites.
package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/coordinate"
)

// KeySize is the size of a gossip key in bytes: AES-256.
const KeySize = 32

// Config identifies this node and says how it finds its peers.
type Config struct {
	Node    string         // unique in the mesh
	Site    string         // the node's location
	QUIC    netip.AddrPort // the QUIC address that peers connect to
	Version string         // of the agent; may be empty

	Bind netip.AddrPort   // UDP and TCP; also the advertised address. Port 0 picks a free port
	Join []netip.AddrPort // gossip addresses of any peers; its own may be among them
	Key  []byte           // KeySize bytes, the same on each node
	// Known returns more addresses to join: those of the mesh's current nodes. It may be nil.
	Known func() []netip.AddrPort
	Log   *slog.Logger

	tune func(*memberlist.Config) // lets tests shorten the timeouts
}

// State is the liveness of a member.
type State string

// The states of a member. A member is Dead after it has failed both direct and indirect probes for several seconds.
const (
	Alive State = "alive"
	Dead  State = "dead"
	Left  State = "left" // announced its leave
)

// Member is a node of the mesh, as it describes itself.
type Member struct {
	Node    string
	Site    string
	Addr    netip.AddrPort // QUIC
	Gossip  netip.AddrPort
	Version string
	State   State
	// Lag is the node's own word for why its view of the mesh does not advance, or "".
	Lag string
}

// Mesh is this node's membership. All methods may be called concurrently.
type Mesh struct {
	config  Config
	log     *slog.Logger
	limited *limitedLog
	list    *memberlist.Memberlist
	keyring *memberlist.Keyring
	stop    context.CancelFunc // cancels dials and joins
	running sync.WaitGroup     // the goroutines that join and probe
	opened  time.Time
	meta    atomic.Pointer[[]byte] // this node's, encoded

	mu        sync.Mutex
	members   map[string]Member
	since     map[string]time.Time // when each member got its state
	leaving   map[string]bool      // members that have announced their leave
	suspected map[string]bool      // declared dead by memberlist, but Alive until a probe fails
	watchers  map[chan struct{}]bool
	rtts      map[string][]time.Duration
	acks      map[string]ack
	announced map[uint32]time.Duration // the round trips as of their last change
	repeats   int                      // acks since then, or since a member has changed
	overdrawn int                      // round trips sent beyond rttsPerAck
	vivaldi   *coordinate.Client       // this node's network coordinate
}

// Open starts gossip and returns at once. It looks for peers in the background until it finds some, and again whenever peers
// are lost. That stops when ctx ends, but the caller must still call Close.
func Open(ctx context.Context, config Config) (*Mesh, error) {
	if len(config.Key) != KeySize {
		return nil, fmt.Errorf("the gossip key has %d bytes, not %d", len(config.Key), KeySize)
	}
	meta, err := encodeMeta(metadata{Site: config.Site, QUIC: config.QUIC, Version: config.Version})
	if err != nil {
		return nil, fmt.Errorf("describing node %s: %w", config.Node, err)
	}
	vivaldi, err := coordinate.NewClient(coordinateConfig())
	if err != nil {
		return nil, fmt.Errorf("creating the network coordinate: %w", err)
	}
	ctx, stop := context.WithCancel(ctx)
	m := &Mesh{
		config:    config,
		log:       config.Log,
		limited:   newLimitedLog(config.Log),
		stop:      stop,
		opened:    time.Now(),
		members:   make(map[string]Member),
		since:     make(map[string]time.Time),
		leaving:   make(map[string]bool),
		suspected: make(map[string]bool),
		watchers:  make(map[chan struct{}]bool),
		rtts:      make(map[string][]time.Duration),
		acks:      make(map[string]ack),
		vivaldi:   vivaldi,
	}
	if err := m.listen(ctx, meta); err != nil {
		stop()
		return nil, fmt.Errorf("gossiping on %s: %w", config.Bind, err)
	}
	m.running.Go(func() { m.runJoins(ctx) })
	m.running.Go(func() { m.runSyncs(ctx) })
	m.running.Go(func() { m.verifyFailures(ctx) })
	return m, nil
}

func (m *Mesh) listen(ctx context.Context, meta []byte) error {
	logger := log.New(&logWriter{log: m.log, limited: m.limited}, "", 0)
	net, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{m.config.Bind.Addr().String()},
		BindPort:  int(m.config.Bind.Port()),
		Logger:    logger,
	})
	if err != nil {
		return err
	}
	c := memberlist.DefaultWANConfig()
	c.Name = m.config.Node
	c.BindAddr = m.config.Bind.Addr().String()
	c.BindPort = net.GetAutoBindPort()
	c.AdvertiseAddr, c.AdvertisePort = c.BindAddr, c.BindPort
	c.SecretKey = m.config.Key
	c.Logger = logger
	c.Transport = newTransport(ctx, net, m.config.Bind.Addr())
	m.meta.Store(&meta)
	c.Delegate = &delegate{mesh: m}
	c.Events, c.Conflict, c.Alive = (*events)(m), (*events)(m), (*events)(m)
	c.Ping = (*pings)(m)
	// A mesh has tens of nodes, not thousands, so probing twice as often as memberlist's WAN default costs little. A dead node
	// is detected in about 17 s. A probe may still take 2 s, enough for a slow satellite link and one lost packet.
	c.ProbeInterval, c.ProbeTimeout = 2500*time.Millisecond, 2*time.Second
	c.PushPullInterval = 0      // see runSyncs
	c.EnableCompression = false // it allocates 64 KiB for each packet, and most are too small to shrink
	c.UDPBufferSize = maxPayload
	c.TCPTimeout = 10 * time.Second
	c.DeadNodeReclaimTime = 30 * time.Second // a host may come back with another address
	if m.config.tune != nil {
		m.config.tune(c)
	}
	if m.list, err = memberlist.Create(c); err != nil {
		return errors.Join(err, c.Transport.Shutdown())
	}
	m.keyring = c.Keyring // Create has made it from SecretKey
	return nil
}

// Bind returns the address where this node gossips.
func (m *Mesh) Bind() netip.AddrPort {
	return addrPort(m.list.LocalNode())
}

// Members returns all nodes seen since Open, sorted by name. It includes this node and nodes that are dead or have left.
func (m *Mesh) Members() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.members), func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
}

// Addr returns a node's QUIC address. For a dead node it returns the last known address, because only gossip may be blocked.
func (m *Mesh) Addr(node string) (netip.AddrPort, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	member, ok := m.members[node]
	if !ok {
		return netip.AddrPort{}, fmt.Errorf("the address of node %s is not known: gossip hasn't heard of it", node)
	}
	return member.Addr, nil
}

// Watch returns a channel that is signalled once at the start and after every change of Members. Signals coalesce if the
// receiver is slow. The channel is closed when ctx ends.
func (m *Mesh) Watch(ctx context.Context) <-chan struct{} {
	c := make(chan struct{}, 1)
	c <- struct{}{}
	m.mu.Lock()
	m.watchers[c] = true
	m.mu.Unlock()
	context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.watchers, c)
		close(c)
	})
	return c
}

// setState sets a member's state. The caller holds m.mu.
func (m *Mesh) setState(node string, s State) {
	member := m.members[node]
	member.State = s
	m.members[node], m.since[node] = member, time.Now()
	delete(m.leaving, node)
	delete(m.suspected, node)
	m.repeats = 0
	m.changed()
}

// changed wakes the watchers. The caller holds m.mu.
func (m *Mesh) changed() {
	for c := range m.watchers {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// leaveTimeout is how long Close waits for its leave broadcast to be sent.
const leaveTimeout = 2 * time.Second

// Close announces that this node is leaving and stops gossip. It takes at most about twice leaveTimeout.
func (m *Mesh) Close() error {
	m.stop()
	m.running.Wait()
	m.announceLeave()
	var errs error
	if err := m.list.Leave(leaveTimeout); err != nil {
		m.log.Info("left the mesh without being heard: the others will find out", "error", err)
	}
	if err := m.list.Shutdown(); err != nil {
		errs = fmt.Errorf("stopping gossip: %w", err)
	}
	return errs
}
