package fill

import "time"

// WorkOff is the longest time that a resumed pod is assumed to need for the traffic that was held during the freeze. Its
// clients are waiting, so other work for the pod should be deferred for this long.
const WorkOff = 200 * time.Millisecond

// lull is how long the pod must run without a page fault before the pager does background work during the backlog period.
const lull = time.Millisecond

// backlog tracks the period in which a resumed pod processes its held traffic, one page fault after another. Clients wait for
// the last of these faults, and background filling would delay each one. This state need not survive a restart of the pager.
type backlog struct {
	begun   time.Time    // when the pager was told that the pod runs
	faulted time.Time    // time of the last fault
	touched [1024]uint64 // some of the blocks of size around that had a fault
}

// lasts reports whether the backlog period is still in progress. The pod resumes shortly before the pager is told.
func (b *backlog) lasts(told bool) bool { return !told || time.Since(b.begun) < WorkOff }

// pressing reports whether another fault is expected immediately.
func (b *backlog) pressing(told bool) bool { return b.lasts(told) && time.Since(b.faulted) < lull }

// again records a fault and reports whether its block had one before. If so, the rest of the block is worth filling: it
// probably holds small objects or is accessed sequentially.
func (b *backlog) again(addr uint64) bool {
	block := addr / around
	last := &b.touched[block%uint64(len(b.touched))]
	was := *last
	*last = block
	return was == block
}
