package ownership

import "time"

// A Purpose is what a pod is claimed for.
type Purpose int

const (
	// Operation is a start, a move or a removal: who wants another one is refused.
	Operation Purpose = iota
	// Maintenance is what the agent does by itself, again and again. Mostly it finds nothing to do.
	Maintenance
	// Checkpointing is a checkpoint, or a restore from one that is tried again and again: nobody has to know of it.
	Checkpointing
)

// waitTimeout is how long somebody waits for the end of a claim.
func (p Purpose) waitTimeout() time.Duration {
	switch p {
	case Maintenance:
		return 5 * time.Second
	case Checkpointing:
		return time.Minute
	default:
		return 0
	}
}

type lock struct {
	Purpose
	released chan struct{}
}

// TryLock claims a pod for work, unless somebody has it; the caller gives it back.
func (o *Owner) TryLock(uid string) bool { return o.TryLockFor(Operation, uid) }

func (o *Owner) TryLockFor(p Purpose, uid string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, taken := o.locks[uid]; taken {
		return false
	}
	if o.locks == nil {
		o.locks = map[string]lock{}
	}
	o.locks[uid] = lock{p, make(chan struct{})}
	return true
}

// Lock is take for what a person wants, who is refused for nothing but other work.
func (o *Owner) Lock(uid string) bool {
	for begun := time.Now(); !o.TryLock(uid); {
		if !o.AwaitUnlocked(uid, begun) {
			return false
		}
	}
	return true
}

// AwaitUnlocked waits until nobody has claimed a pod, with the patience that is left since a time, and says whether that has come.
func (o *Owner) AwaitUnlocked(uid string, since time.Time) bool {
	for now, taken := o.lockOf(uid); taken; now, taken = o.lockOf(uid) {
		select {
		case <-now.released:
		case <-time.After(now.waitTimeout() - time.Since(since)):
			return false
		}
	}
	return true
}

// SetPurpose changes the purpose of the caller's claim.
func (o *Owner) SetPurpose(p Purpose, uid string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	close(o.locks[uid].released) // who waits looks again
	o.locks[uid] = lock{p, make(chan struct{})}
}

func (o *Owner) Unlock(uid string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now, taken := o.locks[uid]; taken {
		close(now.released)
		delete(o.locks, uid)
	}
}

// Busy says whether somebody changes a pod now.
func (o *Owner) Busy(uid string) bool {
	now, taken := o.lockOf(uid)
	return taken && now.Purpose != Checkpointing
}

func (o *Owner) lockOf(uid string) (lock, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now, taken := o.locks[uid]
	return now, taken
}
