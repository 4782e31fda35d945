package memory

import (
	"bytes"
	"fmt"
	"iter"

	"github.com/drover-mesh/drover/agent/pager"
)

// CheckAdded verifies that the last scan missed no data in found, a list of a frozen process's pages that was made after that
// scan. Extra pages are accepted if they are zero. The kernel adds such pages even to a frozen process when it collapses small
// pages and the gaps between them into a huge page (mm/khugepaged.c).
func (m *Memory) CheckAdded(of pager.Space, found iter.Seq[pager.Run]) error {
	var content []byte
	for _, s := range m.unseen(of, found) {
		if content == nil {
			content = make([]byte, 64*pager.PageSize)
		}
		for s.start < s.end {
			n, err := m.Read(pager.Run{Space: of, Start: s.start, Pages: s.pages()}, content)
			if err != nil {
				return err
			}
			if n == 0 || len(bytes.TrimLeft(content[:n], "\x00")) > 0 {
				return fmt.Errorf("memory of %v was missed, at %#x or behind", of, s.start)
			}
			s.start += uint64(n)
		}
	}
	return nil
}

// noteSeen publishes the processes' pages, so that CheckAdded can run while the scan is still busy with shared memory.
func (m *Memory) noteSeen() {
	seen := map[pager.Space][]span{}
	for id, s := range m.spaces {
		seen[id] = s.present
	}
	m.seen.Store(&seen)
}

// unseen returns the pages of found that the last scan did not find.
func (m *Memory) unseen(of pager.Space, found iter.Seq[pager.Run]) []span {
	var seen []span
	if spaces := m.seen.Load(); spaces != nil {
		seen = (*spaces)[of]
	}
	all := make([]span, 0, len(seen))
	for r := range found {
		all = add(all, span{r.Start, r.End()})
	}
	return minus(all, seen)
}
