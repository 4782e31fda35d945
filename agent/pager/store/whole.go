package store

import (
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Whole writes the store as a single stream that reproduces it in another store. The sender's next stream can be applied on
// top.
func (s *Store) Whole(w io.Writer) error {
	if err := s.whole(w); err != nil {
		return fmt.Errorf("writing out the page store: %w", err)
	}
	return nil
}

func (s *Store) whole(w io.Writer) error {
	var l layout
	if err := s.table.layout(&l, s.sum.Entries); err != nil {
		return err
	}
	enc, err := batch.NewEncoder(w, batch.EncoderOptions{Seed: s.hasher.Seed()})
	if err != nil {
		return err
	}
	encoded := make([]bool, s.slots.end)
	for _, rec := range l.spaces {
		for _, e := range l.extentsOf(rec) {
			for i := range e.Pages {
				page := pager.Run{Space: l.name(rec), Start: e.Start + uint64(i)*pager.PageSize, Pages: 1}
				if err := s.encodePage(enc, page, l.entries[e.First+i], encoded); err != nil {
					return err
				}
			}
		}
	}
	if err := enc.Sum(s.sum); err != nil {
		return err
	}
	return enc.Flush()
}

// encodePage encodes one page. Each slot's content is written once; later pages refer to it.
func (s *Store) encodePage(enc *batch.Encoder, page pager.Run, slot pager.Slot, encoded []bool) error {
	switch {
	case slot == pager.Zero:
		return enc.Zeros(page)
	case encoded[slot]:
		return enc.Refs(page, slot)
	}
	encoded[slot] = true
	if err := s.read(slot, s.scratch[:]); err != nil {
		return err
	}
	return enc.Pages(page, slot, s.scratch[:])
}
