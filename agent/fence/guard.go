package fence

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// How soon the guard checks a frozen pod again.
const (
	recheckFreezing = time.Millisecond       // until the freeze is complete
	recheckFrozen   = 100 * time.Millisecond // in case something thawed it
)

// A Guard decides which pods must be frozen. It is given the time and the freezers: it reads no clock and starts
// nothing. Look does not allocate. A Guard is not safe for concurrent use.
type Guard struct {
	lease     Instant // when it expires
	pods      map[string]*held
	offset    time.Duration // wall time minus boot time, at the last call
	hasOffset bool
}

// held is a pod under the guard.
type held struct {
	freezers []Freezer
	state    Held
	leased   bool // it had a valid lease before it was frozen
}

// NewGuard returns a Guard with no pods and no lease.
func NewGuard() *Guard { return &Guard{pods: map[string]*held{}} }

// Renew sets when the lease expires.
func (g *Guard) Renew(end, now Instant) {
	g.follow(now)
	g.lease = end
}

// follow moves the lease's expiry back when the wall clock is set back. Otherwise that clock would no longer reveal a
// pause of the machine, which boot time misses. A jump forward may be such a pause, so it is allowed to end the lease.
func (g *Guard) follow(now Instant) {
	offset := time.Duration(now.Wall) - now.Boot
	if g.hasOffset && offset < g.offset {
		g.lease.Wall -= int64(g.offset - offset)
	}
	g.offset, g.hasOffset = offset, true
}

// Left returns the remaining time of the lease. It is zero or negative once the lease has expired.
func (g *Guard) Left(now Instant) time.Duration {
	g.follow(now)
	return g.lease.Left(now)
}

// Hold puts a pod under the guard, which takes ownership of the freezers. A known pod keeps its state and gets the new
// freezers, since its cgroup may have been recreated.
func (g *Guard) Hold(uid string, freezers []Freezer) {
	p := g.pods[uid]
	if p == nil {
		p = &held{state: Held{UID: uid}}
		g.pods[uid] = p
	}
	p.close()
	p.freezers = freezers
	p.state.Still = false
}

// Drop removes a pod and leaves it frozen or running as it is. An unknown pod is ignored.
func (g *Guard) Drop(uid string) {
	if p := g.pods[uid]; p != nil {
		p.close()
		delete(g.pods, uid)
	}
}

// Thaw resumes a pod. It fails without a valid lease.
func (g *Guard) Thaw(uid string, now Instant) error {
	p := g.pods[uid]
	switch {
	case p == nil:
		return fmt.Errorf("pod %s is not under the fence", uid)
	case !g.lease.valid(now):
		return errors.New("the node's lease has ended")
	}
	for _, f := range p.freezers {
		if err := f.Order(false); err != nil && !errors.Is(err, ErrGone) {
			return fmt.Errorf("thawing pod %s: %w", uid, err)
		}
	}
	p.state, p.leased = Held{UID: uid}, true
	return nil
}

// Look freezes the pods that must be frozen, and returns how soon to call it again; 0 means when the lease expires. It
// never gives up on a pod. The processes run none of their own code after the request, even if the kernel waits a long
// time for the last of them. That one may be waiting for a disk, or in execve for its own frozen threads; thawing those
// briefly would let the pod run.
func (g *Guard) Look(now Instant) time.Duration {
	g.follow(now)
	valid := g.lease.valid(now)
	var again time.Duration
	for _, p := range g.pods {
		if valid && !p.state.Frozen {
			p.leased = true
			continue
		}
		if !p.state.Frozen {
			p.state.Frozen, p.state.Since = true, now.Wall
		}
		next := recheckFrozen
		if !p.freeze(g.lease, now) {
			next = recheckFreezing
		}
		if again == 0 || next < again {
			again = next
		}
	}
	return again
}

// freeze requests a freeze if needed, and reports whether the pod is frozen.
func (p *held) freeze(lease, now Instant) bool {
	if p.state.Still {
		if p.allFrozen() {
			return true
		}
		p.state.Still = false
		p.state.Undone++
	}
	for _, f := range p.freezers {
		_ = f.Order(true) // repeated until the pod is frozen
	}
	if !p.allFrozen() {
		return false
	}
	p.state.Still = true
	if p.leased && p.state.After == 0 {
		p.state.After = max(-lease.Left(now), 1)
	}
	return true
}

// allFrozen reports whether the whole pod is frozen. A cgroup that is gone counts as frozen.
func (p *held) allFrozen() bool {
	for _, f := range p.freezers {
		if still, err := f.Still(); !still && !errors.Is(err, ErrGone) {
			return false
		}
	}
	return true
}

func (p *held) close() {
	for _, f := range p.freezers {
		f.Close()
	}
	p.freezers = nil
}

// held returns the state of all pods.
func (g *Guard) held() []Held {
	all := make([]Held, 0, len(g.pods))
	for _, p := range g.pods {
		all = append(all, p.state)
	}
	slices.SortFunc(all, func(a, b Held) int { return strings.Compare(a.UID, b.UID) })
	return all
}
