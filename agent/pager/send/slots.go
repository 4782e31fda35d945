package send

import (
	"errors"
	"math/bits"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// errFull means that the target's limit of distinct pages is reached.
var errFull = errors.New("the pod has more different pages than the target keeps")

// Hashes are allocated in pieces of this many slots, so that growing does not copy them.
const (
	pieceBits = 10
	piece     = 1 << pieceBits
)

// slots mirrors the target's slots: the content hash and reference count of each.
type slots struct {
	hashes [][]batch.Hash
	counts pager.Counts
	index  index
	high   pager.Slot // the lowest slot that was never allocated
	max    pager.Slot
	free   []uint64 // one bit per slot below high, set if the slot is free
	freed  int
	lowest int // all words of free before this index are 0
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

// find returns the slot that holds the content with hash h.
func (s *slots) find(h batch.Hash) (pager.Slot, bool) { return s.index.find(h, s) }

// only reports whether x may be overwritten because a single page refers to it.
func (s *slots) only(x pager.Slot) bool {
	return !s.hold && x != pager.Zero && x != none && s.counts.Of(x) == 1
}

// add allocates the lowest free slot for one page with hash h.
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

// addMissing allocates n new consecutive slots, each for one page of unknown content.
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

// change replaces the hash of x, which a single page refers to.
func (s *slots) change(x pager.Slot, h batch.Hash) {
	s.index.remove(s.hash(x), x)
	s.hashes[x>>pieceBits][x%piece] = h
	s.index.insert(h, x, s)
}

// refer adds a reference to x.
func (s *slots) refer(x pager.Slot) {
	if x != pager.Zero {
		s.counts.Add(x)
	}
}

// drop removes a reference to x and frees the slot after the last one. While hold is set, the slot stays in the index, because
// its content remains valid.
func (s *slots) drop(x pager.Slot) {
	if x != pager.Zero && x != none && s.counts.Drop(x) && !s.hold {
		s.release(x)
	}
}

// release frees the unreferenced slot x.
func (s *slots) release(x pager.Slot) {
	s.index.remove(s.hash(x), x)
	word := int(x / 64)
	s.free[word] |= 1 << (x % 64)
	s.freed++
	s.lowest = min(s.lowest, word)
}

// releaseHeld clears hold and frees the slots that became unreferenced while it was set.
func (s *slots) releaseHeld() {
	s.hold = false
	for x := pager.Zero + 1; x < s.high; x++ {
		if s.counts.Of(x) == 0 && s.free[x/64]&(1<<(x%64)) == 0 {
			s.release(x)
		}
	}
}

// recall loads the hashes of the slots below high into an empty s. The caller then calls refer for each page, and finally
// recalled.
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

// grow allocates storage for the slots up to x.
func (s *slots) grow(x pager.Slot) {
	for int(x>>pieceBits) >= len(s.hashes) {
		s.hashes = append(s.hashes, make([]batch.Hash, piece))
		s.counts.Grow(len(s.hashes) * piece)
		s.free = append(s.free, make([]uint64, piece/64)...)
	}
}
