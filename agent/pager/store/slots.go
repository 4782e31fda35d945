package store

import (
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// slabSlots is how many slots are allocated at once.
const slabSlots = 4096

// slots says of each slot what it holds and how many pages have it.
type slots struct {
	hashes []*[slabSlots]batch.Hash // of the contents; 0 if there never was any
	refs   pager.Counts
	end    uint32 // one more than the highest that was ever used

	absentees uint32 // how many are absent
}

// grow makes the slots below end known.
func (s *slots) grow(end uint32) {
	for uint64(len(s.hashes))*slabSlots < uint64(end) {
		s.hashes = append(s.hashes, new([slabSlots]batch.Hash))
	}
	s.refs.Grow(int(end))
	s.end = max(s.end, end)
}

func (s *slots) hash(n pager.Slot) *batch.Hash { return &s.hashes[n/slabSlots][n%slabSlots] }

// holds says whether a slot has a content, or will have one.
func (s *slots) holds(n pager.Slot) bool { return uint32(n) < s.end && *s.hash(n) != (batch.Hash{}) }

// absent says whether there are pages that wait for the content of a slot.
func (s *slots) absent(n pager.Slot) bool { return *s.hash(n) == batch.Missing() && s.refs.Of(n) > 0 }

// keep counts one more page that has a slot, drop one less. They return the hash of what it holds.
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
