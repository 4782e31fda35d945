package traversal

import (
	"net/netip"
	"slices"
	"time"
)

// ping sends a ping over a path. A peer that is not hidden has its relay answer.
func (f *finder) ping(p *peer, over path, candidates []netip.AddrPort, now time.Time) {
	f.lastID = max(f.lastID+1, uint64(now.UnixNano())) // ids must also grow across a restart
	f.pings[f.lastID] = ping{p, over, now}
	if !p.Hidden && over.relay == nil {
		over.direct = netip.AddrPortFrom(over.direct.Addr(), f.plan.RelayPort)
	}
	f.sendOver(p, over, p.seal(message{kind: kindPing, from: f.plan.Self, id: f.lastID, direct: over.relay == nil, addrs: candidates}))
}

// try pings a path. A relayed ping tells a hidden peer where to send its own, which opens its router for the direct ones.
func (f *finder) try(p *peer, over path, now time.Time) {
	if over.relay != nil && p.Hidden {
		f.ping(p, over, f.own, now)
	} else {
		f.ping(p, over, nil, now)
	}
}

// pingAll tries every path.
func (f *finder) pingAll(p *peer, now time.Time) {
	for _, over := range f.paths(p) {
		f.try(p, over, now)
	}
	if p.path.relay == nil && !slices.Contains(p.candidates, p.path.direct) {
		f.ping(p, p.path, nil, now)
	}
}

// greet registers this node at a relay.
func (f *finder) greet(r *peer, now time.Time) {
	for _, c := range r.candidates {
		if !r.greeted || c.Addr() == r.door.Addr() {
			f.ping(r, path{direct: c}, nil, now)
		}
	}
	r.missed, r.greeted = !r.greeted, false
}

// searchThrough pings each unreachable peer through a relay that has just come back, because the next search may be a minute away.
func (f *finder) searchThrough(r *peer, now time.Time) {
	for _, p := range f.peers {
		if p.stage == searching && p != r {
			f.try(p, path{relay: r}, now)
		}
	}
}

func (f *finder) handle(packet []byte, over path, now time.Time) {
	p := f.peers[senderOf(packet)]
	if p == nil {
		return
	}
	m, ok := p.open(packet)
	sent, expected := f.pings[m.id]
	switch {
	case !ok:
	case m.kind == kindPong && expected && sent.peer == p:
		delete(f.pings, m.id)
		f.answered(p, sent.path, now.Sub(sent.at), m.addrs, now)
	case m.kind == kindPing && p.Hidden && p.fresh(m.id, now):
		f.answer(p, over, m, now)
	}
	f.wakeFor(p)
}

func (f *finder) answer(p *peer, over path, m message, now time.Time) {
	pong := message{kind: kindPong, from: f.plan.Self, id: m.id}
	if len(m.addrs) > 0 {
		pong.addrs = f.own
	}
	f.sendOver(p, over, p.seal(pong))
	if len(m.addrs) > 0 && (f.learn(p, m.addrs, now) || now.Sub(p.punched) > punchPause) {
		f.punch(p, now)
	}
	if p.stage == searching || over.relay == nil && p.path.relay != nil { // the way back may work too
		f.ping(p, over, nil, now)
	} else if over != p.path && p.stage == trusted && now.Sub(p.heard) > quiet { // the peer may have lost the present path
		p.sent(now)
	}
}

func (f *finder) answered(p *peer, over path, rtt time.Duration, addrs []netip.AddrPort, now time.Time) {
	if over.relay != nil && !slices.Contains(f.relays, over.relay) {
		return
	}
	if !p.Hidden && over.relay == nil && len(addrs) == 1 {
		if !p.greeted {
			p.door, p.greeted = netip.AddrPortFrom(over.direct.Addr(), f.plan.RelayPort), true
			if p.missed && slices.Contains(f.relays, p) {
				f.searchThrough(p, now)
			}
		}
		p.observed[addrs[0].Addr().BitLen()/128] = addrs[0]
		defer f.reviewOwn(now)
	}
	if p.Hidden && len(addrs) > 0 && f.learn(p, addrs, now) {
		f.punch(p, now)
	}
	if over != p.path && p.prefers(over, rtt) {
		f.take(p, over, rtt)
	}
	if over == p.path {
		p.rtt, p.burst = max(rtt, time.Microsecond), 0
		p.hear(now)
	}
}

// learn takes a hidden peer's candidates, and reports whether they are new.
func (f *finder) learn(p *peer, addrs []netip.AddrPort, now time.Time) bool {
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return !f.usable(a.Addr()) || a.Port() == 0 })
	if slices.Equal(addrs, p.candidates) {
		return false
	}
	if p.path.relay == nil && slices.Contains(p.candidates, p.path.direct) && !slices.Contains(addrs, p.path.direct) {
		p.search(now)
	}
	p.candidates, p.upgradeAt, p.upgradePause = addrs, time.Time{}, 0
	return true
}

// punch pings a peer's candidates, which opens this node's router for its pings.
func (f *finder) punch(p *peer, now time.Time) {
	p.punched = now
	for _, c := range p.candidates {
		f.ping(p, path{direct: c}, nil, now)
	}
}

func (f *finder) usable(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !slices.ContainsFunc(f.plan.Inner, func(p netip.Prefix) bool { return p.Contains(a) })
}

// reviewOwn updates this node's candidates. A new one means that its address has changed, so it looks for direct paths again.
func (f *finder) reviewOwn(now time.Time) {
	var own []netip.AddrPort
	add := func(a netip.AddrPort) {
		if f.usable(a.Addr()) && !slices.Contains(own, a) && len(own) < maxCandidates {
			own = append(own, a)
		}
	}
	for _, r := range f.relays {
		for _, a := range r.observed {
			if !slices.ContainsFunc(own, func(b netip.AddrPort) bool { return a.Addr() == b.Addr() }) { // one random port is as useless as four
				add(a)
			}
		}
	}
	for _, a := range f.local {
		add(netip.AddrPortFrom(a, f.port))
	}
	if slices.Equal(own, f.own) {
		return
	}
	moved := slices.ContainsFunc(own, func(a netip.AddrPort) bool { return !slices.Contains(f.own, a) })
	f.own = own
	for _, p := range f.peers {
		if moved && !p.used.IsZero() {
			p.search(now)
			f.wakeFor(p)
			if !p.Hidden {
				f.keepalive(p.Key)
			}
		}
	}
}
