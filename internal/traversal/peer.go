package traversal

import (
	"cmp"
	"net/netip"
	"time"
)

const (
	// quiet is how long a peer must have been silent before a packet to it calls for an answer. It outlasts a delayed ACK.
	quiet = 500 * time.Millisecond
	// answerSlack and two round trips are how long an answer may take. unknownRTT stands in until one is measured.
	answerSlack = 200 * time.Millisecond
	unknownRTT  = 100 * time.Millisecond
	// A peer that falls silent for stallTime after burstPackets may be sending to a mapping that this node's router has lost.
	burstPackets = 16
	stallTime    = 1500 * time.Millisecond
	// inUse is how long after the last packet a path is still searched for. It outlasts WireGuard's passive keepalive.
	inUse = 12 * time.Second

	maxSearchPause  = time.Minute
	maxUpgradePause = 5 * time.Minute
)

// A path leads to a peer. The zero value leads nowhere.
type path struct {
	direct netip.AddrPort
	relay  *peer
}

// A stage is how much a peer's path is in doubt.
type stage int

const (
	trusted   stage = iota
	waiting         // for an answer to a packet
	asked           // a ping is on the path
	searching       // pings are on all paths, and the first pong wins
)

// A peer is what a hidden node knows of the way to another node.
type peer struct {
	Peer
	secret
	seen

	candidates []netip.AddrPort // for a direct path
	path       path
	rtt        time.Duration // of the path; 0 if it has not answered a ping
	stage      stage
	due        time.Time // of the next stage; zero if there is none
	searched   time.Time // when the search began
	pause      time.Duration

	heard, used time.Time // the last packet from it on the path, and to it
	burst       int
	handshake   []byte // the last one sent, until the peer has answered

	upgradeAt    time.Time // of the next attempt to leave a relay
	upgradePause time.Duration
	punched      time.Time

	// These are for a peer that is not hidden.
	door     netip.AddrPort // the address of its relay that has answered last
	greeted  bool           // it has answered the last ping there
	missed   bool           // it had not answered the one before
	observed [2]netip.AddrPort
}

func (p *peer) answerTime() time.Duration { return answerSlack + 2*cmp.Or(p.rtt, unknownRTT) }

// sent notes packets that call for an answer.
func (p *peer) sent(now time.Time) {
	if p.used = now; p.stage == trusted && now.Sub(p.heard) > quiet {
		p.stage, p.due = waiting, now.Add(p.answerTime())
	}
}

// hear notes a packet that came over the path.
func (p *peer) hear(now time.Time) {
	if now.Sub(p.heard) > quiet {
		p.burst = 0
	}
	p.stage, p.heard, p.due = trusted, now, time.Time{}
	if p.burst++; p.burst >= burstPackets {
		p.due = now.Add(stallTime)
	}
}

// search puts all paths in doubt, from the next tick on.
func (p *peer) search(now time.Time) {
	p.stage, p.searched, p.used, p.due, p.pause = searching, now, now, now, 0
	p.upgradeAt, p.upgradePause = time.Time{}, 0
}

// prefers reports whether a path that has just answered should replace the present one.
func (p *peer) prefers(other path, rtt time.Duration) bool {
	switch {
	case p.stage == searching:
		return true
	case (other.relay == nil) != (p.path.relay == nil):
		return other.relay == nil
	}
	return rtt < p.rtt*4/5-time.Millisecond // jitter must not move it back and forth
}

// upgradeDue reports whether it is time to try again for a direct path, and then schedules the next attempt.
func (p *peer) upgradeDue(now time.Time) bool {
	if p.path.relay == nil || p.stage == searching || now.Before(p.upgradeAt) {
		return false
	}
	p.upgradePause = min(max(2*p.upgradePause, time.Second), maxUpgradePause)
	p.upgradeAt = now.Add(p.upgradePause)
	return true
}
