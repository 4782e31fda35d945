package send

import (
	"math/bits"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// index finds the slot of a content by its hash: a table with open addressing and linear probing. Beside each slot lies a byte of
// its hash, so that looking costs one line of cache, and hardly ever the hash of another slot.
type index struct {
	tags  []uint8 // vacant, removed, or of the hash
	slots []pager.Slot
	live  int
	used  int // not vacant
}

const (
	vacant  uint8 = 0
	removed uint8 = 1
	tags          = 254 // other values of a tag

	smallestIndex = 1024
	// slack is the part of its entries that an index has room for at least when it was made anew: so it isn't full again at once.
	slack = 64
)

// fullAt is how many places of n are used at most.
func fullAt(n int) int { return n - n/8 }

// place is where the search for h begins, and what its tag is.
func (ix *index) place(h batch.Hash) (at int, tag uint8) {
	word := h.Rest()
	hi, _ := bits.Mul64(word, uint64(len(ix.tags)))
	return int(hi), uint8(2 + word%tags)
}

func (ix *index) next(at int) int {
	if at++; at == len(ix.tags) {
		return 0
	}
	return at
}

func (ix *index) find(h batch.Hash, of *slots) (pager.Slot, bool) {
	if ix.live == 0 {
		return 0, false
	}
	for at, tag := ix.place(h); ix.tags[at] != vacant; at = ix.next(at) {
		if ix.tags[at] == tag && of.hash(ix.slots[at]) == h {
			return ix.slots[at], true
		}
	}
	return 0, false
}

// insert adds x, whose content has the hash h and no other slot.
func (ix *index) insert(h batch.Hash, x pager.Slot, of *slots) {
	ix.reserve(1, of)
	ix.put(h, x)
}

func (ix *index) put(h batch.Hash, x pager.Slot) {
	at, tag := ix.place(h)
	for ix.tags[at] > removed {
		at = ix.next(at)
	}
	if ix.tags[at] == vacant {
		ix.used++
	}
	ix.tags[at], ix.slots[at] = tag, x
	ix.live++
}

// remove takes x out. It may not be there: the contents of missing pages never are.
func (ix *index) remove(h batch.Hash, x pager.Slot) {
	if ix.live == 0 {
		return
	}
	for at, tag := ix.place(h); ix.tags[at] != vacant; at = ix.next(at) {
		if ix.tags[at] != tag || ix.slots[at] != x {
			continue
		}
		ix.tags[at] = removed
		ix.live--
		if ix.tags[ix.next(at)] == vacant { // nobody looks on beyond it
			ix.tags[at] = vacant
			ix.used--
		}
		return
	}
}

// reserve makes room for n more. That takes time in proportion to all that is there, and memory only if what was removed doesn't leave enough.
func (ix *index) reserve(n int, of *slots) {
	if ix.used+n <= fullAt(len(ix.tags)) {
		return
	}
	indexed := make([]uint64, len(of.free)) // a bit for each slot
	for at, tag := range ix.tags {
		if x := ix.slots[at]; tag > removed {
			indexed[x/64] |= 1 << (x % 64)
		}
	}
	if need := ix.live + n; need+need/slack > fullAt(len(ix.tags)) {
		size := max(smallestIndex, need*5/4)
		ix.tags, ix.slots = make([]uint8, size), make([]pager.Slot, size)
	}
	clear(ix.tags)
	ix.live, ix.used = 0, 0
	for i, word := range indexed { // in the order in which their hashes lie in memory
		for ; word != 0; word &= word - 1 {
			x := pager.Slot(i*64 + bits.TrailingZeros64(word))
			ix.put(of.hash(x), x)
		}
	}
}
