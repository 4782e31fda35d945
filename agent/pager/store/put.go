package store

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
)

// Put stores the content of absent pages. content is a whole number of pages at addr, their address in space when the store was
// sealed. Put skips pages that are present or unknown, so it is idempotent. When it returns, Present reports the pages in every
// process that has the store open.
func (s *Sealed) Put(space pager.Space, addr uint64, content []byte) error {
	i, ok := s.search(space)
	if !ok {
		return nil
	}
	root := View{store: s, runs: s.table.extentsOf(s.table.spaces[i])}
	end := addr + uint64(len(content))
	for _, r := range root.runs[root.find(addr):] {
		if r.Start >= end {
			break
		}
		r = r.cut(addr, end)
		for j := range r.Pages {
			slot := s.table.entries[r.First+j]
			if s.Present(slot) {
				continue
			}
			offset := r.Start + uint64(j)*pager.PageSize - addr
			if _, err := s.file.WriteAt(content[offset:offset+pager.PageSize], int64(slot)*pager.PageSize); err != nil {
				return fmt.Errorf("storing a page that arrived after the resume: %w", err)
			}
			s.present.set(uint32(slot))
		}
	}
	return nil
}
