package agent

import (
	"sync"
	"time"
)

// A purpose is what a pod is claimed for.
type purpose int

const (
	// work is a start, a move or a removal: who wants another one is refused.
	work purpose = iota
	// chore is what the agent does by itself, again and again. Mostly it finds nothing to do.
	chore
	// capture is a checkpoint, or a restore from one that is tried again and again: nobody has to know of it.
	capture
)

// patience is how long somebody waits for the end of a claim.
func (p purpose) patience() time.Duration {
	switch p {
	case chore:
		return 5 * time.Second
	case capture:
		return time.Minute
	default:
		return 0
	}
}

// claims lets one at a time change a pod of this node. Its zero value is ready.
type claims struct {
	mu   sync.Mutex
	held map[string]claim // by UID
}

type claim struct {
	purpose
	over chan struct{}
}

// take claims a pod for work, unless somebody has it; the caller gives it back.
func (c *claims) take(uid string) bool { return c.takeFor(work, uid) }

func (c *claims) takeFor(p purpose, uid string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, taken := c.held[uid]; taken {
		return false
	}
	if c.held == nil {
		c.held = map[string]claim{}
	}
	c.held[uid] = claim{p, make(chan struct{})}
	return true
}

// takeSoon is take for what a person wants, who is refused for nothing but other work.
func (c *claims) takeSoon(uid string) bool {
	for begun := time.Now(); !c.take(uid); {
		if !c.awaitFree(uid, begun) {
			return false
		}
	}
	return true
}

// awaitFree waits until nobody has claimed a pod, with the patience that is left since a time, and says whether that has come.
func (c *claims) awaitFree(uid string, since time.Time) bool {
	for now, taken := c.of(uid); taken; now, taken = c.of(uid) {
		select {
		case <-now.over:
		case <-time.After(now.patience() - time.Since(since)):
			return false
		}
	}
	return true
}

// keepFor changes the purpose of the caller's claim.
func (c *claims) keepFor(p purpose, uid string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.held[uid].over) // who waits looks again
	c.held[uid] = claim{p, make(chan struct{})}
}

func (c *claims) give(uid string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, taken := c.held[uid]; taken {
		close(now.over)
		delete(c.held, uid)
	}
}

// isBusy says whether somebody changes a pod now.
func (c *claims) isBusy(uid string) bool {
	now, taken := c.of(uid)
	return taken && now.purpose != capture
}

func (c *claims) of(uid string) (claim, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, taken := c.held[uid]
	return now, taken
}
