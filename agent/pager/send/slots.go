package send

import (
	"errors"
	"math/bits"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// errFull says that the target can't keep more different pages.
var errFull = errors.New("the pod has more different pages than the target keeps")

// Slots come in pieces of this many, so that their hashes grow without being copied.
const (
	pieceBits = 10
	piece     = 1 << pieceBits
)

// slots is what the target has of contents: of each slot the hash, and how many pages have it.
type slots struct {
	hashes [][]batch.Hash
	counts pager.Counts
	index  index
	high   pager.Slot // the first that was never given out
	max    pager.Slot
	free   []uint64 // a bit for each slot below high that is free
	freed  int
	lowest int // no word of free before it has a bit
	hold   bool
}

func newSlots(zero batch.Hash, most pager.Slot) *slots {
	s := &slots{max: most}
	s.grow(pager.Zero)
	s.hashes[0][pager.Zero] = zero
	s.high = 1
	return s
}

func (s *slots) hash(x pager.Slot) batch.Hash { return s.hashes[x>>pieceBits][x%piece] }

// find returns the slot that has a content.
func (s *slots) find(h batch.Hash) (pager.Slot, bool) { return s.index.find(h, s) }

// only tells whether x can be given another content because one page alone has it.
func (s *slots) only(x pager.Slot) bool {
	return !s.hold && x != pager.Zero && x != none && s.counts.Of(x) == 1
}

// add gives out the lowest slot, for one page of content h.
func (s *slots) add(h batch.Hash) (pager.Slot, error) {
	x, err := s.take()
	if err != nil {
		return 0, err
	}
	s.hashes[x>>pieceBits][x%piece] = h
	s.counts.Add(x)
	s.index.insert(h, x, s)
	return x, nil
}

// addMissing gives out n new adjacent slots, each for one page whose content nobody knows.
func (s *slots) addMissing(n int) (first pager.Slot, err error) {
	if uint64(s.high)+uint64(n)-1 > uint64(s.max) {
		return 0, errFull
	}
	first = s.high
	s.grow(first + pager.Slot(n) - 1)
	s.high += pager.Slot(n)
	missing := batch.Missing()
	for x := first; x < s.high; x++ {
		s.hashes[x>>pieceBits][x%piece] = missing
		s.counts.Add(x)
	}
	return first, nil
}

// change gives x, which one page alone has, another content.
func (s *slots) change(x pager.Slot, h batch.Hash) {
	s.index.remove(s.hash(x), x)
	s.hashes[x>>pieceBits][x%piece] = h
	s.index.insert(h, x, s)
}

// refer counts one more page that has x.
func (s *slots) refer(x pager.Slot) {
	if x != pager.Zero {
		s.counts.Add(x)
	}
}

// drop counts one page less that has x. After the last one the slot is free; while they are held it stays in the index, as its content
// remains what it is.
func (s *slots) drop(x pager.Slot) {
	if x != pager.Zero && x != none && s.counts.Drop(x) && !s.hold {
		s.release(x)
	}
}

// release makes x free, which no page has.
func (s *slots) release(x pager.Slot) {
	s.index.remove(s.hash(x), x)
	word := int(x / 64)
	s.free[word] |= 1 << (x % 64)
	s.freed++
	s.lowest = min(s.lowest, word)
}

// letGo ends hold: what pages have left meanwhile is free.
func (s *slots) letGo() {
	s.hold = false
	for x := pager.Zero + 1; x < s.high; x++ {
		if s.counts.Of(x) == 0 && s.free[x/64]&(1<<(x%64)) == 0 {
			s.release(x)
		}
	}
}

// recall fills new slots with the contents of those below high. Then refer counts the pages that have them, and recalled ends it.
func (s *slots) recall(high pager.Slot, hash func(pager.Slot) batch.Hash) {
	s.grow(high - 1)
	s.high = high
	for x := range high {
		s.hashes[x>>pieceBits][x%piece] = hash(x)
	}
	s.index.reserve(int(high), s)
}

func (s *slots) recalled() {
	for x := pager.Zero + 1; x < s.high; x++ {
		if s.counts.Of(x) == 0 {
			s.release(x)
		} else {
			s.index.insert(s.hash(x), x, s)
		}
	}
}

func (s *slots) take() (pager.Slot, error) {
	if s.freed > 0 && !s.hold {
		for s.free[s.lowest] == 0 {
			s.lowest++
		}
		bit := bits.TrailingZeros64(s.free[s.lowest])
		s.free[s.lowest] &^= 1 << bit
		s.freed--
		return pager.Slot(s.lowest*64 + bit), nil
	}
	if s.high > s.max {
		return 0, errFull
	}
	s.grow(s.high)
	s.high++
	return s.high - 1, nil
}

// grow makes room for slots up to x.
func (s *slots) grow(x pager.Slot) {
	for int(x>>pieceBits) >= len(s.hashes) {
		s.hashes = append(s.hashes, make([]batch.Hash, piece))
		s.counts.Grow(len(s.hashes) * piece)
		s.free = append(s.free, make([]uint64, piece/64)...)
	}
}
