package memory

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// entry is a copy of the page that CRIU briefly overwrites with its own code during a dump: the first page of the lowest
// executable mapping (get_exec_start in criu/parasite-syscall.c). The last scan's pages are read during the dump, so the scan
// saves this page first. This matters only if a program has generated code below its own text, because file-backed code is not
// among the pages.
type entry struct {
	address uint64
	content []byte
}

// keepEntry saves the entry page.
func (s *space) keepEntry(mappings []mapping) {
	s.entry = entry{}
	i := slices.IndexFunc(mappings, func(m mapping) bool { return m.code })
	if i < 0 || !mappings[i].anonymous {
		return
	}
	page := make([]byte, pager.PageSize)
	if n, err := unix.Pread(s.mem, page, int64(mappings[i].start)); err == nil && n == len(page) {
		s.entry = entry{mappings[i].start, page}
	}
}
