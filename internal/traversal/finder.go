package traversal

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// greetEvery is the pause between two pings to the relays, which take turns. With [MaxRelays], each mapping in the router is
	// used every 20 s, and routers keep one for at least 30.
	greetEvery = 5 * time.Second
	// MaxRelays is how many peers may have [Peer.Relay].
	MaxRelays = 4
	// pongTimeout is how long a ping is remembered.
	pongTimeout = 10 * time.Second
	punchPause  = 300 * time.Millisecond
)

// host is what a finder acts on.
type host struct {
	send      func(packet []byte, to netip.AddrPort)
	keepalive func(key []byte)
	locals    func() []netip.Addr
	wake      func(by time.Time) // asks for a tick
}

// A finder keeps a working path to each peer of a hidden node. It has no clock, goroutine or lock.
type finder struct {
	host
	port uint16
	plan Plan

	peers  map[netip.Addr]*peer // by address in the mesh
	relays []*peer
	direct map[netip.AddrPort]*peer // by path

	own     []netip.AddrPort // this node's candidates
	local   []netip.Addr
	pings   map[uint64]ping
	lastID  uint64
	greetAt time.Time
	turn    int
}

type ping struct {
	peer *peer
	path path
	at   time.Time
}

func newFinder(h host) *finder {
	return &finder{host: h, direct: map[netip.AddrPort]*peer{}, pings: map[uint64]ping{}}
}

func (f *finder) set(plan Plan, now time.Time) {
	if len(plan.Ends) != 1 {
		return
	}
	before, relays, end := f.peers, f.relays, plan.Ends[0]
	if len(f.plan.Ends) != 1 || !bytes.Equal(f.plan.Ends[0].Private, end.Private) {
		before = nil
	}
	f.plan, f.peers, f.relays = plan, map[netip.Addr]*peer{}, nil
	var changed []*peer
	for _, next := range end.Peers {
		p := before[next.Addr]
		if p == nil || !bytes.Equal(p.Key, next.Key) || p.Hidden != next.Hidden {
			s, err := newSecret(end.Private, next.Key)
			if err != nil {
				continue // WireGuard can't use that key either
			}
			p = &peer{secret: s}
		}
		if !slices.Equal(p.Endpoints, next.Endpoints) {
			changed = append(changed, p)
		}
		if p.Peer, f.peers[next.Addr] = next, p; next.Relay && len(f.relays) < MaxRelays {
			f.relays = append(f.relays, p)
		}
	}
	for _, p := range changed {
		p.candidates, p.door = nil, netip.AddrPort{}
		for _, addr := range p.Endpoints {
			p.candidates = append(p.candidates, netip.AddrPortFrom(addr, p.Port))
		}
		if p.path.relay == nil && !slices.Contains(p.candidates, p.path.direct) {
			p.path = path{}
		}
	}
	for _, r := range f.relays {
		if !slices.Contains(relays, r) || slices.Contains(changed, r) {
			f.greet(r, now)
		}
	}
	clear(f.direct)
	for _, p := range f.peers {
		lostRelay := p.path.relay != nil && !slices.Contains(f.relays, p.path.relay)
		if lostRelay && len(f.relays) > 0 { // a relayed peer has no direct path that works
			p.path, p.rtt = path{relay: f.relays[0]}, 0
			p.upgradeAt, p.upgradePause = time.Time{}, 0
		} else if all := f.paths(p); len(all) > 0 && (lostRelay || p.path == path{}) {
			p.path, p.rtt = all[0], 0
		}
		if p.path.relay == nil {
			f.direct[p.path.direct] = p
		}
	}
}

// paths returns all that may lead to a peer, the direct ones first.
func (f *finder) paths(p *peer) (all []path) {
	for _, c := range p.candidates {
		all = append(all, path{direct: c})
	}
	for _, r := range f.relays {
		all = append(all, path{relay: r})
	}
	return all
}

// A way is where to send packets for a peer, and how.
type way struct {
	to     netip.AddrPort
	header []byte // nil on a direct path
}

func (f *finder) wayOf(p *peer, over path) way {
	r := over.relay
	if r == nil {
		return way{to: over.direct}
	}
	w := way{r.door, appendHeader(make([]byte, 0, Overhead), r.tag, p.Addr)}
	if !w.to.IsValid() && len(r.Endpoints) > 0 {
		w.to = netip.AddrPortFrom(r.Endpoints[0], f.plan.RelayPort)
	}
	return w
}

// route returns the way for WireGuard's packets to a peer.
func (f *finder) route(to netip.Addr, packets [][]byte, now time.Time) (_ way, known bool) {
	p := f.peers[to]
	if p == nil {
		return way{}, false
	}
	if first := packets[0]; first[0] == kindInitiation || first[0] == kindResponse {
		p.handshake = slices.Clone(first)
	}
	if len(packets) > 1 || len(packets[0]) > keepaliveSize {
		if p.sent(now); p.upgradeDue(now) {
			f.pingAll(p, now)
		}
		f.wakeFor(p)
	}
	return f.wayOf(p, p.path), true
}

func (f *finder) wakeFor(p *peer) {
	if !p.due.IsZero() {
		f.wake(p.due)
	}
}

func (f *finder) sendOver(p *peer, over path, packet []byte) {
	if w := f.wayOf(p, over); w.to.IsValid() {
		f.send(append(w.header, packet...), w.to)
	}
}

// receive returns the part of a packet that is for WireGuard.
func (f *finder) receive(packet []byte, from netip.AddrPort, now time.Time) []byte {
	over, p := path{direct: from}, f.direct[from]
	if len(packet) > 0 && packet[0] == kindRelayed {
		over, p, packet = f.unwrap(packet, from)
	}
	if isMessage(packet) {
		f.handle(packet, over, now)
		return nil
	}
	if !isWireGuard(packet) {
		return nil
	}
	if p != nil && p.path == over {
		p.handshake = nil
		p.hear(now)
		f.wakeFor(p)
	}
	return packet
}

func (f *finder) unwrap(packet []byte, from netip.AddrPort) (path, *peer, []byte) {
	for _, r := range f.relays {
		if sender, payload := unwrap(packet, r.tag); payload != nil && slices.Contains(r.Endpoints, from.Addr()) {
			return path{relay: r}, f.peers[sender], payload
		}
	}
	return path{}, nil, nil
}

// tick does what is due, and returns when the next thing is.
func (f *finder) tick(now time.Time) (next time.Time) {
	if !now.Before(f.greetAt) {
		f.greetAt = now.Add(greetEvery)
		maps.DeleteFunc(f.pings, func(_ uint64, p ping) bool { return now.Sub(p.at) > pongTimeout })
		f.local = f.locals()
		f.reviewOwn(now)
		if f.turn++; len(f.relays) > 0 {
			f.greet(f.relays[f.turn%len(f.relays)], now)
		}
	}
	next, greeted := f.greetAt, false
	for _, p := range f.peers {
		if !p.due.IsZero() && !now.Before(p.due) {
			if p.stage >= asked && !greeted { // the relays may not know this node's present address
				for _, r := range f.relays {
					f.greet(r, now)
				}
				greeted = true
			}
			f.advance(p, now)
		}
		if !p.due.IsZero() && p.due.Before(next) {
			next = p.due
		}
	}
	return next
}

// advance takes a peer that has not answered to its next stage.
func (f *finder) advance(p *peer, now time.Time) {
	switch {
	case p.stage < asked:
		p.stage, p.due, p.burst = asked, now.Add(p.answerTime()), 0
		f.ping(p, p.path, nil, now)
		if !p.Hidden { // the ping goes to another port than WireGuard's
			f.keepalive(p.Key)
		}
		return
	case p.stage == asked:
		p.search(now)
	case now.Sub(p.used) > inUse:
		p.stage, p.due = trusted, time.Time{}
		return
	case !p.Hidden && now.Sub(p.searched) > inUse: // its relay may be down or behind a firewall, so try the paths blindly
		if all := f.paths(p); len(all) > 0 {
			f.take(p, all[(slices.Index(all, p.path)+1)%len(all)], 0)
		}
	}
	p.pause = min(max(2*p.pause, p.answerTime()), maxSearchPause)
	p.due = now.Add(p.pause)
	f.pingAll(p, now)
}

// take makes a path the peer's.
func (f *finder) take(p *peer, next path, rtt time.Duration) {
	if f.direct[p.path.direct] == p {
		delete(f.direct, p.path.direct)
	}
	if p.path, p.rtt = next, rtt; next.relay == nil {
		f.direct[next.direct] = p
	}
	if p.handshake != nil { // WireGuard would wait 5 s
		f.sendOver(p, next, p.handshake)
	}
	if !p.Hidden { // it answers where the last packet came from
		f.keepalive(p.Key)
	}
}
