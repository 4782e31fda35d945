package store

import (
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// slabSlots is how many slots are allocated at once.
const slabSlots = 4096

// slots tracks the content hash and reference count of each slot.
type slots struct {
	hashes []*[slabSlots]batch.Hash // 0 if the slot never had content
	refs   pager.Counts
	end    uint32 // highest slot ever used plus one

	absentees uint32 // number of absent slots
}

// grow allocates the slots below end.
func (s *slots) grow(end uint32) {
	for uint64(len(s.hashes))*slabSlots < uint64(end) {
		s.hashes = append(s.hashes, new([slabSlots]batch.Hash))
	}
	s.refs.Grow(int(end))
	s.end = max(s.end, end)
}

func (s *slots) hash(n pager.Slot) *batch.Hash { return &s.hashes[n/slabSlots][n%slabSlots] }

// holds reports whether a slot has content or will get it later.
func (s *slots) holds(n pager.Slot) bool { return uint32(n) < s.end && *s.hash(n) != (batch.Hash{}) }

// absent reports whether any page is waiting for the slot's content.
func (s *slots) absent(n pager.Slot) bool { return *s.hash(n) == batch.Missing() && s.refs.Of(n) > 0 }

// keep adds a reference to a slot and drop removes one. Both return the hash of its content.
func (s *slots) keep(n pager.Slot) batch.Hash {
	hash := *s.hash(n)
	if s.refs.Of(n) == 0 && hash == batch.Missing() {
		s.absentees++
	}
	s.refs.Add(n)
	return hash
}

func (s *slots) drop(n pager.Slot) batch.Hash {
	hash := *s.hash(n)
	if s.refs.Drop(n) && hash == batch.Missing() {
		s.absentees--
	}
	return hash
}
