package send

import (
	"math/bits"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// index maps a content hash to its slot. It is a hash table with open addressing and linear probing. Each entry has a one-byte
// tag from the hash, so a lookup touches one cache line and rarely compares the hash of a wrong slot.
type index struct {
	tags  []uint8 // vacant, removed, or derived from the hash
	slots []pager.Slot
	live  int
	used  int // entries that are not vacant
}

const (
	vacant  uint8 = 0
	removed uint8 = 1
	tags          = 254 // number of other tag values

	smallestIndex = 1024
	// A rebuilt index has at least 1/slack spare capacity, so that it is not full again immediately.
	slack = 64
)

// fullAt returns the most entries that may be used in a table of size n.
func fullAt(n int) int { return n - n/8 }

// place returns the first position to probe for h, and its tag.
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

// insert adds slot x with hash h, which must not be in the index yet.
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

// remove removes x if it is in the index. The slots of absent pages never are.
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
		if ix.tags[ix.next(at)] == vacant { // no probe continues past it
			ix.tags[at] = vacant
			ix.used--
		}
		return
	}
}

// reserve ensures capacity for n more entries. A rebuild takes time proportional to the size of the index. It allocates only if
// clearing the removed entries does not free enough.
func (ix *index) reserve(n int, of *slots) {
	if ix.used+n <= fullAt(len(ix.tags)) {
		return
	}
	indexed := make([]uint64, len(of.free)) // one bit per slot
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
	for i, word := range indexed { // in slot order, so that the hashes are read sequentially
		for ; word != 0; word &= word - 1 {
			x := pager.Slot(i*64 + bits.TrailingZeros64(word))
			ix.put(of.hash(x), x)
		}
	}
}
