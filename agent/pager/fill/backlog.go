package fill

import "time"

// WorkOff is for how long at most a pod that runs again is taken to work off what was held for it. Its clients wait for that, and whatever else
// is to be done for it had better wait too.
const WorkOff = 200 * time.Millisecond

// lull is how long it has to be without a page fault for the pager to do something else meanwhile.
const lull = time.Millisecond

// backlog is the time in which a pod works off what was held for it, one page fault after the other. Its clients wait for the last of them, and
// each would wait behind pages that nobody needs yet. What a pager that was killed knew of it doesn't matter.
type backlog struct {
	begun   time.Time    // when the pager was told that the pod runs
	faulted time.Time    // when a page was asked for last
	touched [1024]uint64 // some of the blocks, of the size of around, in which that was
}

// lasts says whether it isn't over. The pod runs a moment before the pager is told.
func (b *backlog) lasts(told bool) bool { return !told || time.Since(b.begun) < WorkOff }

// pressing says whether the pod will ask for the next page at once.
func (b *backlog) pressing(told bool) bool { return b.lasts(told) && time.Since(b.faulted) < lull }

// again notes that a page was asked for, and says whether one near it was before. Then the others there are worth the wait: they hold small objects,
// or are gone through in order.
func (b *backlog) again(addr uint64) bool {
	block := addr / around
	last := &b.touched[block%uint64(len(b.touched))]
	was := *last
	*last = block
	return was == block
}
