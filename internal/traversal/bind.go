package traversal

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/conn"
)

// A Bind is WireGuard's socket on a hidden node. WireGuard must have each peer's address in the mesh as its endpoint, and must
// not roam. The Bind sends to that peer over the best path that answers, and accepts its packets from any.
type Bind struct {
	Socket

	mu     sync.Mutex
	finder *finder
	timer  *time.Timer // nil while the socket is closed
	next   time.Time   // when it fires
}

// NewBind returns a Bind without peers. keepalive must make WireGuard send something to the peer with that key.
func NewBind(keepalive func(key []byte)) *Bind {
	b := &Bind{}
	b.finder = newFinder(host{
		send:      func(packet []byte, to netip.AddrPort) { _ = b.send(nil, [][]byte{packet}, remote{addr: to}) }, // like a loss on the way
		keepalive: func(key []byte) { go keepalive(key) },                                                         // WireGuard calls Send
		locals:    localAddresses,
		wake:      b.wakeBy,
	})
	return b
}

// localAddresses returns the addresses at which a neighbour may reach this host.
func localAddresses() (all []netip.Addr) {
	addrs, _ := net.InterfaceAddrs() // without them, the relays still say what they see
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, p.Addr())
		}
	}
	return all
}

// Set replaces the peers. Those whose keys are the same keep their paths.
func (b *Bind) Set(p Plan) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.finder.set(p, time.Now())
}

// Status returns the path to each peer.
func (b *Bind) Status() Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Status{Paths: b.finder.report(time.Now())}
}

// Open implements [conn.Bind].
func (b *Bind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	receivers, port, err := b.Socket.Open(port)
	if err != nil {
		return nil, 0, err
	}
	for i, receive := range receivers {
		receivers[i] = func(packets [][]byte, sizes []int, sources []conn.Endpoint) (int, error) {
			n, err := receive(packets, sizes, sources)
			b.sort(packets[:n], sizes, sources)
			return n, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.finder.port, b.next, b.timer = port, time.Now(), time.AfterFunc(0, b.tick)
	return receivers, port, nil
}

// Close implements [conn.Bind].
func (b *Bind) Close() error {
	b.mu.Lock()
	if b.timer != nil {
		b.timer.Stop()
		b.timer = nil
	}
	b.mu.Unlock()
	return b.Socket.Close()
}

func (b *Bind) tick() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.timer != nil {
		b.next = b.finder.tick(time.Now())
		b.timer.Reset(time.Until(b.next))
	}
}

// wakeBy makes the timer fire no later than t. b.mu is held.
func (b *Bind) wakeBy(t time.Time) {
	if b.timer != nil && t.Before(b.next) {
		b.next = t
		b.timer.Reset(time.Until(t))
	}
}

// sort leaves only WireGuard's packets in a batch, without the header of a relay.
func (b *Bind) sort(packets [][]byte, sizes []int, sources []conn.Endpoint) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for i, buffer := range packets {
		payload := b.finder.receive(buffer[:sizes[i]], remoteOf(sources[i]).addr, now)
		if len(payload) != sizes[i] {
			sizes[i] = copy(buffer, payload)
		}
	}
}

// Send implements [conn.Bind].
func (b *Bind) Send(packets [][]byte, peer conn.Endpoint) error {
	b.mu.Lock()
	way, known := b.finder.route(peer.DstIP(), packets, time.Now())
	b.mu.Unlock()
	if !known { // a cookie for a sender that has not proved anything
		return b.Socket.Send(packets, peer)
	}
	_ = b.send(way.header, packets, remote{addr: way.to}) // the silence starts a search for another path
	return nil
}
