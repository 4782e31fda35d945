package ownership

import "time"

// A Purpose says why a pod is locked. It decides how long others wait for the lock.
type Purpose int

const (
	// Operation is a user's request, such as a move or a removal. A second operation is refused at once.
	Operation Purpose = iota
	// Maintenance is periodic work of the agent, which usually finds nothing to do.
	Maintenance
	// Checkpointing is a checkpoint, a dry run's scan, or a restore that is being retried. The pod does not count as busy.
	Checkpointing
	// Starting is the creation of a new pod, until its first containers run.
	Starting
)

// waitTimeout returns how long others wait for a lock with this purpose.
func (p Purpose) waitTimeout() time.Duration {
	switch p {
	case Maintenance:
		return 5 * time.Second
	case Checkpointing, Starting:
		return time.Minute
	default:
		return 0
	}
}

type lock struct {
	Purpose
	released chan struct{}
}

// TryLock locks a pod for an [Operation], unless it is already locked. The caller must call Unlock.
func (o *Owner) TryLock(uid string) bool { return o.TryLockFor(Operation, uid) }

// TryLockFor is [Owner.TryLock] with the given purpose.
func (o *Owner) TryLockFor(p Purpose, uid string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, locked := o.locks[uid]; locked {
		return false
	}
	if o.locks == nil {
		o.locks = map[string]lock{}
	}
	o.locks[uid] = lock{p, make(chan struct{})}
	return true
}

// Lock locks a pod for a user's request. It waits for background work, but fails at once during another [Operation].
func (o *Owner) Lock(uid string) bool { return o.LockFor(Operation, uid) }

// LockFor is [Owner.Lock] with the given purpose.
func (o *Owner) LockFor(p Purpose, uid string) bool {
	for start := time.Now(); !o.TryLockFor(p, uid); {
		if !o.AwaitUnlocked(uid, start) {
			return false
		}
	}
	return true
}

// AwaitUnlocked waits until a pod is unlocked, and returns false on timeout. The timeout counts from since.
func (o *Owner) AwaitUnlocked(uid string, since time.Time) bool {
	for l, locked := o.lockOf(uid); locked; l, locked = o.lockOf(uid) {
		select {
		case <-l.released:
		case <-time.After(l.waitTimeout() - time.Since(since)):
			return false
		}
	}
	return true
}

// SetPurpose changes the purpose of a lock that the caller holds.
func (o *Owner) SetPurpose(p Purpose, uid string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	close(o.locks[uid].released) // wakes waiters, so that they use the new timeout
	o.locks[uid] = lock{p, make(chan struct{})}
}

// Unlock releases a pod's lock, if it is held.
func (o *Owner) Unlock(uid string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l, locked := o.locks[uid]; locked {
		close(l.released)
		delete(o.locks, uid)
	}
}

// Busy reports whether an operation or maintenance is changing the pod.
func (o *Owner) Busy(uid string) bool {
	l, locked := o.lockOf(uid)
	return locked && l.Purpose != Checkpointing
}

func (o *Owner) lockOf(uid string) (lock, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l, locked := o.locks[uid]
	return l, locked
}
