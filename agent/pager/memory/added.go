package memory

import (
	"bytes"
	"fmt"
	"iter"

	"github.com/drover-mesh/drover/agent/pager"
)

// CheckAdded makes sure that of these pages of a frozen process, which somebody has found after the last scan, that has missed none but such of
// zeros. The kernel adds those also to frozen processes, where it makes a huge page of small ones and of gaps between them (mm/khugepaged.c).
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

// noteSeen lets CheckAdded go on while a scan still looks at shared memory.
func (m *Memory) noteSeen() {
	seen := map[pager.Space][]span{}
	for id, s := range m.spaces {
		seen[id] = s.present
	}
	m.seen.Store(&seen)
}

// unseen is what of these pages the last scan hasn't found.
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
