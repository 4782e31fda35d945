package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"

	"github.com/drover-mesh/drover/state"
)

const (
	// dialTimeout limits how long Dial waits for a node that is down.
	dialTimeout = 5 * time.Second

	// idleTimeout is the minimum that quic-go accepts (its protocol.MinRemoteIdleTimeout). It starts with the first packet sent
	// after the last one received (RFC 9000, section 10.1), which is at most one heartbeat later.
	idleTimeout = 5 * time.Second
	// heartbeat is how often each end of a connection sends a packet, even when idle.
	heartbeat = time.Second

	// DeadAfter is how long a cut link or a dead peer can stay unnoticed.
	DeadAfter = idleTimeout + heartbeat
)

// Flow control windows: 1 Gbit/s x 100 ms is 12.5 MB in flight. They start large because a move can't wait for them to grow.
const (
	initialStreamWindow     = 8 << 20
	initialConnectionWindow = 16 << 20
	maxStreamWindow         = 32 << 20
	maxConnectionWindow     = 64 << 20
	maxStreams              = 4096 // open streams per connection and direction
)

// packetSize is the UDP payload of a full packet: the least that QUIC allows (RFC 9000, section 14). It fits a path of 1280 bytes
// with IPv4 or IPv6. Path MTU discovery is off, because quic-go never lowers a size that it has found. After a change to a
// narrower route, heartbeats would keep a connection open while all its data is lost. Compared with packets of 1452 bytes, this
// costs 1% of a link's capacity, and a fifth more packets for the CPU to process.
const packetSize = 1200

// connectionIDLength makes it unlikely that a new connection ID collides with one from before a restart, which must still get a
// stateless reset. quic-go's default is 4.
const connectionIDLength = 8

// verifiedHandshakes is how many handshakes per second are accepted before source addresses are verified (Retry, RFC 9000,
// section 8.1.2). Verification costs the dialler one round trip.
const verifiedHandshakes = 64

// Config configures a [Transport]. Addr, Identity, Resolve and Log are required.
type Config struct {
	Addr     netip.AddrPort                            // UDP and TCP address to listen on; port 0 picks one
	Identity *Identity                                 // this node's credentials
	Resolve  func(node string) (netip.AddrPort, error) // finds a peer's UDP address; must not block long
	BulkRate int64                                     // limit for all Bulk streams together, bytes/s; 0: unlimited
	Log      *slog.Logger
	// Revoked returns why a node's certificates of that generation are revoked, or "" if they are not. It must not block.
	Revoked func(node string, generation uint64) (reason string)
	// MemberKey returns the key of a node that is known to be a member right now, or "". Its certificate is accepted even if it
	// has expired or is not valid yet. It must not block.
	MemberKey func(node string) state.Digest
	// Registered returns a second address of a node, or the zero value. If it differs from that of Resolve, both are dialled.
	Registered func(node string) netip.AddrPort
	// Admit returns an error if a node may not open a kind of stream.
	Admit func(node string, k Kind) error
	// Unreachable is told of each dial that a node has not answered. It must not block.
	Unreachable func(node string)
	// Outside makes it also accept connections on all other addresses of the host, at the same port.
	Outside bool
}

// Transport is a node's end of all its connections. Its methods may be called concurrently.
type Transport struct {
	config  Config
	socket  *net.UDPConn
	quic    *quic.Transport
	server  *quic.Listener
	limiter *rate.Limiter // nil: unlimited
	gate    gate          // limits joining hosts
	wide    *wideStreams
	copier  *copier

	closeOutside func() error

	identity atomic.Pointer[Identity]
	users    atomic.Pointer[func(*UserSession)] // see HandleUsers
	updating sync.Mutex                         // held by UpdateIdentity

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // every goroutine of the transport

	mu            sync.Mutex
	closed        bool
	dialled       map[route]*dialling
	sessions      map[*session]struct{}    // live sessions, both dialled and accepted
	past          map[string]*Stats        // by peer: totals of closed sessions
	closedPackets uint64                   // datagrams processed by closed sessions
	trips         map[string]time.Duration // by peer: round-trip time of the last closed session
	paths         map[string]*path         // by peer
	listeners     map[Kind]*listener
}

// Listen opens the socket and accepts connections from nodes of the same mesh. The caller closes the
// transport.
func Listen(config Config) (*Transport, error) {
	socket, err := config.listenUDP(net.UDPAddrFromAddrPort(config.Addr).String())
	if err != nil {
		return nil, err
	}
	if err := growBuffers(socket); err != nil {
		config.Log.Warn("UDP buffers are small, transfers may be slow", "error", err,
			"cure", fmt.Sprintf("run as root, or sysctl -w net.core.rmem_max=%[1]d net.core.wmem_max=%[1]d", socketBuffer))
	}
	if left := time.Until(config.Identity.Expires); left < NodeLifetime/6 {
		config.Log.Warn("this node's certificate needs to be renewed", "node", config.Identity.Node, "expires", config.Identity.Expires)
	}
	handshakes := rate.NewLimiter(verifiedHandshakes, verifiedHandshakes)
	resetKey := quic.StatelessResetKey(config.Identity.resetKey)
	t := &Transport{
		config: config,
		socket: socket,
		quic: &quic.Transport{
			ConnectionIDLength:  connectionIDLength,
			StatelessResetKey:   &resetKey,
			VerifySourceAddress: func(net.Addr) bool { return !handshakes.Allow() },
			ConnContext:         newHandshakeLimiter().admit,
		},
		gate:      gate{turned: rate.Sometimes{Interval: time.Second}},
		dialled:   map[route]*dialling{},
		sessions:  map[*session]struct{}{},
		past:      map[string]*Stats{},
		trips:     map[string]time.Duration{},
		paths:     map[string]*path{},
		listeners: map[Kind]*listener{},
		wide:      newWideStreams(),

		closeOutside: func() error { return nil },
	}
	if config.BulkRate > 0 {
		t.limiter = rate.NewLimiter(rate.Limit(config.BulkRate), bulkChunk(config.BulkRate))
	}
	t.copier = &copier{coalesced: coalesce(socket, t.processed), limiter: t.limiter, peers: map[netip.AddrPort]*copyPlan{}}
	t.quic.Conn = t.copier
	t.identity.Store(config.Identity)
	t.server, err = t.quic.Listen(t.serverTLS(), quicConfig(maxStreams))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listening for QUIC: %w", err), t.quic.Close(), socket.Close())
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.wg.Go(func() { t.acceptConnections(t.server) })
	t.listenTCP(t.Addr().String(), newHandshakeLimiter())
	if config.Outside {
		if err := t.listenOutside(); err != nil {
			return nil, errors.Join(err, t.Close())
		}
	}
	return t, nil
}

func quicConfig(incomingStreams int64) *quic.Config {
	return &quic.Config{
		Versions:                       []quic.Version{quic.Version1},
		HandshakeIdleTimeout:           dialTimeout,
		MaxIdleTimeout:                 idleTimeout,
		EnableDatagrams:                true, // the heartbeat
		InitialPacketSize:              packetSize,
		DisablePathMTUDiscovery:        true,
		InitialStreamReceiveWindow:     initialStreamWindow,
		InitialConnectionReceiveWindow: initialConnectionWindow,
		MaxStreamReceiveWindow:         maxStreamWindow,
		MaxConnectionReceiveWindow:     maxConnectionWindow,
		MaxIncomingStreams:             incomingStreams,
		MaxIncomingUniStreams:          -1,
	}
}

// Addr returns the UDP address on which the transport listens.
func (t *Transport) Addr() netip.AddrPort {
	return unmapped(t.socket.LocalAddr().(*net.UDPAddr).AddrPort())
}

func unmapped(addr netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
}

// Node returns the name of this node.
func (t *Transport) Node() string { return t.config.Identity.Node }

// Identity returns the identity that new connections use.
func (t *Transport) Identity() *Identity { return t.identity.Load() }

// SetIdentity makes new connections use another certificate. Existing connections are not affected. The node's name and key must
// be those of Config.Identity, see [Identity.Renew].
func (t *Transport) SetIdentity(id *Identity) error {
	if was := t.identity.Load(); id.subject() != was.subject() || id.resetKey != was.resetKey {
		return fmt.Errorf("the identity of %s with another key can't take the place of that of %s", id.subject().uri(), was.subject().uri())
	}
	t.identity.Store(id)
	return nil
}

// revoked calls Config.Revoked, if it is set.
func (t *Transport) revoked(s subject) string {
	if t.config.Revoked == nil {
		return ""
	}
	return t.config.Revoked(s.node, s.generation)
}

// CloseRevoked closes the connections whose certificates Config.Revoked now reports as revoked.
func (t *Transport) CloseRevoked() {
	t.mu.Lock()
	sessions := slices.Collect(maps.Keys(t.sessions))
	t.mu.Unlock()
	for _, s := range sessions {
		if reason := t.revoked(s.subject); s.peer != "" && reason != "" {
			t.config.Log.Warn("closing a connection", "peer", s.peer, "reason", reason)
			s.close("its certificate is revoked there: " + reason)
		}
	}
}

// Close notifies all peers (CONNECTION_CLOSE), ends all streams and listeners with net.ErrClosed, and waits for the transport's
// goroutines. Undelivered data is lost, so callers should close their streams first. Closing twice is harmless.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		t.wg.Wait()
		return nil
	}
	t.closed = true
	listeners := t.listeners
	t.listeners = map[Kind]*listener{}
	t.mu.Unlock()

	t.cancel()
	for _, l := range listeners {
		l.shut()
	}
	err := t.server.Close()
	t.mu.Lock()
	sessions := slices.Collect(maps.Keys(t.sessions))
	t.mu.Unlock()
	for _, s := range sessions {
		s.close("its agent shut down")
	}
	t.wg.Wait()
	return errors.Join(err, t.closeOutside(), t.quic.Close(), t.socket.Close())
}

func (t *Transport) acceptConnections(server *quic.Listener) {
	for {
		conn, err := server.Accept(t.ctx)
		if err != nil {
			if t.ctx.Err() == nil {
				t.config.Log.Error("accepting QUIC connections ended", "error", err)
			}
			return
		}
		if conn.ConnectionState().TLS.NegotiatedProtocol == joinALPN {
			t.wg.Go(func() { t.acceptJoiner(conn) })
			continue
		}
		if conn.ConnectionState().TLS.NegotiatedProtocol == userALPN {
			t.wg.Go(func() { t.acceptUser(conn) })
			continue
		}
		name, err := nameOf(conn.ConnectionState().TLS.PeerCertificates[0])
		if err != nil { // verify has already accepted this certificate
			_ = conn.CloseWithError(codeClosed, "no name")
			continue
		}
		s := &session{transport: t, conn: conn, peer: name.node, subject: name}
		if !t.adopt(s) {
			return
		}
		t.wg.Go(s.acceptStreams)
	}
}

// adopt tracks a session until it ends. If the transport is closed, it closes the session and returns false.
func (t *Transport) adopt(s *session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		s.close("its agent shut down")
		return false
	}
	s.path, s.beatNow = t.pathLocked(s.peer), make(chan struct{}, 1)
	t.sessions[s] = struct{}{}
	t.wg.Go(func() { s.readHeartbeats(t.ctx) })
	t.wg.Go(func() {
		s.beat()
		t.recordClosed(s)
	})
	return true
}

func (t *Transport) recordClosed(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sessions, s)
	past := t.past[s.peer]
	if past == nil {
		past = &Stats{}
		t.past[s.peer] = past
	}
	past.add(s)
	t.closedPackets += s.conn.ConnectionStats().PacketsReceived
	if rtt := s.conn.ConnectionStats().SmoothedRTT; rtt > 0 {
		t.trips[s.peer] = rtt
	}
	cause := context.Cause(s.conn.Context())
	t.config.Log.Debug("connection ended", "peer", s.peer, "cause", explain(cause))
	if restarted := new(quic.StatelessResetError); errors.As(cause, &restarted) {
		t.distrust(s.peer)
	}
}

// sessionsWith returns the connections to and from a node.
func (t *Transport) sessionsWith(node string) (found []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.sessions {
		if s.peer == node {
			found = append(found, s)
		}
	}
	return found
}

// distrust makes the next Dial on each connection to a node wait for its answer. t.mu is held.
func (t *Transport) distrust(node string) {
	for s := range t.sessions {
		if s.peer == node {
			s.lastHeard.Store(nil)
		}
	}
}
