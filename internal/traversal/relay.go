package traversal

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
	"golang.zx2c4.com/wireguard/conn"
)

const (
	// registeredFor is how long a silent member is sent packets. It pings each relay at least three times in that time.
	registeredFor = time.Minute
	// maxSources is how many addresses of one member are accepted at once, as for IPv4 and IPv6.
	maxSources = 4
)

// A Relay forwards packets between the members of a mesh, and answers their pings. It ignores everybody else.
type Relay struct {
	socket  Socket
	port    uint16
	readers sync.WaitGroup

	mu      sync.Mutex
	self    netip.Addr
	ends    []map[netip.Addr]*member // by address in the mesh; it includes this node
	byKeys  map[string]*member
	sources map[netip.AddrPort]*member
	limit   *limiter // nil: unlimited
	status  Status
}

// A member is one end of a node.
type member struct {
	Peer
	secret
	seen
	others map[netip.Addr]*member // of its generation

	// These are for hidden members.
	sources []netip.AddrPort
	at      remote // where its last packet came from
	heard   time.Time
	gateway *net.UDPConn // stands in for it at members that are not hidden
}

// Listen starts a relay that has no members yet. With port 0 it picks one. The caller closes it.
func Listen(port uint16) (*Relay, error) {
	r := &Relay{sources: map[netip.AddrPort]*member{}}
	receivers, port, err := r.socket.Open(port)
	if err != nil {
		return nil, err
	}
	r.port = port
	for _, receive := range receivers {
		r.readers.Go(func() { r.read(receive) })
	}
	return r, nil
}

// Close ends the relay, and waits for that.
func (r *Relay) Close() error {
	err := r.socket.Close()
	r.Set(Plan{})
	r.readers.Wait()
	return err
}

// Set replaces the members. Those whose keys are the same keep their registration.
func (r *Relay) Set(p Plan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.byKeys
	r.self, r.ends, r.byKeys = p.Self, nil, map[string]*member{}
	for _, end := range p.Ends {
		others := map[netip.Addr]*member{}
		for _, peer := range end.Peers {
			keys := string(end.Private) + string(peer.Key)
			m := before[keys]
			if m == nil {
				s, err := newSecret(end.Private, peer.Key)
				if err != nil {
					continue // WireGuard can't use that key either
				}
				m = &member{secret: s}
			}
			delete(before, keys)
			m.Peer, m.others, others[peer.Addr], r.byKeys[keys] = peer, others, m, m
		}
		r.ends = append(r.ends, others)
	}
	for _, gone := range before {
		for _, source := range gone.sources {
			delete(r.sources, source)
		}
		if gone.at = (remote{}); gone.gateway != nil {
			_ = gone.gateway.Close()
		}
	}
	if p.Rate <= 0 {
		r.limit = nil
	} else if r.limit == nil || r.limit.total.Limit() != rate.Limit(p.Rate) {
		r.limit = newLimiter(rate.Limit(p.Rate))
	}
}

// Status returns the relay's counters.
func (r *Relay) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// read handles the packets of the socket. Neighbours in a batch that go to the same member leave together.
func (r *Relay) read(receive conn.ReceiveFunc) {
	count := r.socket.BatchSize()
	buffers, sizes, sources := make([][]byte, count), make([]int, count), make([]conn.Endpoint, count)
	for i := range buffers {
		buffers[i] = make([]byte, maxRelayed)
	}
	for run := make([][]byte, 0, count); ; run = run[:0] {
		n, err := receive(buffers, sizes, sources)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		var to remote
		now := time.Now()
		for i := range n {
			packet, next := r.handle(buffers[i][:sizes[i]], remoteOf(sources[i]), now)
			if packet == nil {
				continue
			}
			if next != to {
				r.send(run, to)
				run = run[:0]
			}
			run, to = append(run, packet), next
		}
		r.send(run, to)
	}
}

func (r *Relay) send(packets [][]byte, to remote) {
	_ = r.socket.send(nil, packets, to) // like a loss on the way
}

// handle returns what to send because of a packet, and where. It may reuse the packet's memory.
func (r *Relay) handle(packet []byte, from remote, now time.Time) ([]byte, remote) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if isMessage(packet) {
		return r.answer(packet, from, now)
	}
	sender := r.sources[from.addr]
	if sender == nil {
		return nil, remote{}
	}
	other, payload := unwrap(packet, sender.tag)
	receiver := sender.others[other]
	if receiver == nil || receiver == sender {
		return nil, remote{}
	}
	sender.at, sender.heard = from, now
	switch {
	case !receiver.Hidden:
		if r.admit(flow{sender, receiver}, payload, now) {
			r.throughGateway(sender, receiver, payload)
		}
	case receiver.registered(now) && r.admit(flow{sender, receiver}, payload, now):
		appendHeader(packet[:0], receiver.tag, sender.Addr)
		return packet, receiver.at
	}
	return nil, remote{}
}

func (m *member) registered(now time.Time) bool {
	return m.at.addr.IsValid() && now.Sub(m.heard) < registeredFor
}

func (r *Relay) admit(f flow, payload []byte, now time.Time) bool {
	if r.limit != nil && !r.limit.allow(f, len(payload), now) {
		r.status.Dropped += uint64(len(payload))
		return false
	}
	r.status.Relayed += uint64(len(payload))
	return true
}

// answer returns the pong for a member's ping. A direct ping also registers the member.
func (r *Relay) answer(packet []byte, from remote, now time.Time) ([]byte, remote) {
	for _, end := range r.ends {
		m := end[senderOf(packet)]
		if m == nil || !m.Hidden {
			continue
		}
		ping, ok := m.open(packet)
		if !ok || ping.kind != kindPing || !m.fresh(ping.id, now) {
			continue
		}
		pong := message{kind: kindPong, from: r.self, id: ping.id}
		if ping.direct {
			r.register(m, from, now)
			pong.addrs = []netip.AddrPort{from.addr}
		}
		return m.seal(pong), from
	}
	return nil, remote{}
}

func (r *Relay) register(m *member, from remote, now time.Time) {
	source := from.addr
	if former := r.sources[source]; former != nil { // a router may give a port to another host
		former.sources = slices.DeleteFunc(former.sources, func(a netip.AddrPort) bool { return a == source })
		if former.at.addr == source {
			former.at = remote{}
		}
	}
	if len(m.sources) == maxSources {
		delete(r.sources, m.sources[0])
		m.sources = m.sources[1:]
	}
	m.sources, m.at, m.heard, r.sources[source] = append(m.sources, source), from, now, m
}

// throughGateway sends to a member that knows nothing of relays, from a socket that it then takes for the sender. It sends to the
// member's address in the mesh, which this node reaches in any case.
func (r *Relay) throughGateway(sender, receiver *member, payload []byte) {
	if sender.gateway == nil {
		socket, err := net.ListenUDP("udp4", &net.UDPAddr{IP: r.self.AsSlice()})
		if err != nil {
			return // like a loss on the way
		}
		_ = setOption(socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer) // a smaller one works too
		sender.gateway = socket
		r.readers.Go(func() { r.readGateway(sender, socket) })
	}
	port := receiver.Port
	if isMessage(payload) {
		port = r.port
	}
	_, _ = sender.gateway.WriteToUDPAddrPort(payload, netip.AddrPortFrom(receiver.Addr, port)) // like a loss on the way
}

func (r *Relay) readGateway(m *member, socket *net.UDPConn) {
	for buffer := make([]byte, maxRelayed); ; {
		n, from, err := socket.ReadFromUDPAddrPort(buffer[Overhead:])
		if err != nil {
			return
		}
		payload, now := buffer[Overhead:][:n], time.Now()
		r.mu.Lock()
		sender, to := m.others[from.Addr()], m.at
		ok := sender != nil && !sender.Hidden && m.registered(now) &&
			(from.Port() == sender.Port && isWireGuard(payload) || from.Port() == r.port && isMessage(payload)) && r.admit(flow{sender, m}, payload, now)
		r.mu.Unlock()
		if ok {
			appendHeader(buffer[:0], m.tag, from.Addr())
			r.send([][]byte{buffer[:Overhead+n]}, to)
		}
	}
}
