package send

import (
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Known is a snapshot of what the target has of a pod's memory. Another process can continue sending from it; see [Options].
type Known struct {
	Seed   uint64
	Hashes []byte // the batch.Hash of each slot, concatenated
	Spaces []KnownSpace
}

// KnownSpace is what the target has of one space.
type KnownSpace struct {
	Space pager.Space
	Bases []uint64     // for each 1 MiB leaf, the number of its first page / leafPages
	Slots []pager.Slot // the slots of each leaf, concatenated; none for a missing page
}

// Known returns the target's state once it has applied everything sent so far. Call it after [Sender.Final]. It fails if a
// transfer has failed.
func (s *Sender) Known() (Known, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil {
		return Known{}, fmt.Errorf("noting what the target has of a pod's memory: %w", s.broken)
	}
	if !s.frozen {
		return Known{}, errors.New("noting what the target has of a pod's memory: it is on its way")
	}
	k := Known{Seed: s.options.Seed}
	for x := range s.slots.high {
		h := s.slots.hash(x)
		k.Hashes = append(k.Hashes, h[:]...)
	}
	for of, sp := range s.spaces {
		one := KnownSpace{Space: of, Bases: sp.bases}
		for _, l := range sp.leaves {
			one.Slots = append(one.Slots, l.slots[:]...)
		}
		k.Spaces = append(k.Spaces, one)
	}
	return k, nil
}

// Pages returns the pages that the target has.
func (k Known) Pages() (runs []pager.Run) {
	for _, sp := range k.Spaces {
		for i, x := range sp.Slots {
			if x == none {
				continue
			}
			start := (sp.Bases[i/leafPages]*leafPages + uint64(i%leafPages)) * pager.PageSize
			if n := len(runs); n > 0 && runs[n-1].Space == sp.Space && runs[n-1].End() == start {
				runs[n-1].Pages++
				continue
			}
			runs = append(runs, pager.Run{Space: sp.Space, Start: start, Pages: 1})
		}
	}
	return runs
}

// valid reports whether k is consistent. It is checked because k is loaded from disk.
func (k Known) valid() bool {
	size := len(batch.Hash{})
	if len(k.Hashes) < size || len(k.Hashes)%size != 0 || k.Seed == 0 {
		return false
	}
	for _, sp := range k.Spaces {
		if len(sp.Slots) != len(sp.Bases)*leafPages {
			return false
		}
		for _, x := range sp.Slots {
			if x != none && int(x) >= len(k.Hashes)/size {
				return false
			}
		}
	}
	return true
}

// recall initializes the sender from k.
func (s *Sender) recall(k Known) error {
	if !k.valid() {
		return errors.New("what is known of the target makes no sense")
	}
	size := len(batch.Hash{})
	s.slots.recall(pager.Slot(len(k.Hashes)/size), func(x pager.Slot) batch.Hash { return batch.Hash(k.Hashes[int(x)*size:]) })
	for _, one := range k.Spaces {
		sp := s.space(one.Space)
		sp.bases = one.Bases
		for i, base := range one.Bases {
			l := &leaf{slots: [leafPages]pager.Slot(one.Slots[i*leafPages:])}
			sp.leaves = append(sp.leaves, l)
			for j, x := range l.slots {
				if x == none {
					continue
				}
				s.slots.refer(x)
				s.sum.Add(s.hasher, sp.key, (base*leafPages+uint64(j))*pager.PageSize, s.slots.hash(x))
			}
		}
	}
	s.slots.recalled()
	return nil
}
