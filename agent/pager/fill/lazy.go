package fill

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

const (
	// allKnown is above all addresses.
	allKnown = ^uint64(0)
	// maxCheck is the most pages that one probe covers. checks is the number of probes in one step of work.
	maxCheck = 16 << 10
	checks   = 64
)

// check probes some pages and drops those that are not in a lazy mapping. The store also holds pages of shared memory, files
// and stacks. CRIU has restored those, so they never fault. They must be dropped because a lazy mapping could later grow over
// their addresses without any event.
//
// The kernel reports whether a range lies within one lazy mapping. A lazy mapping therefore costs a few probes regardless of
// its gaps, and a page that is not lazy costs two.
func (p *process) check(s *space) {
	for range checks {
		start, ok := s.view.NextOwed(s.known)
		if !ok {
			s.known = allKnown
			return
		}
		pages := max(s.asks, parts())
		err := s.fd.probe(start, pages*pager.PageSize, p.unreadable)
		if pages == parts() && errors.Is(err, unix.ENOENT) { // see fill
			err = s.fd.probe(start, pages*pager.PageSize, p.unreadable)
		}
		switch {
		case errors.Is(err, unix.EAGAIN): // an event must be read first
			p.refused = true
			p.turn++
			return
		case pages > parts() && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EINVAL)): // past the mapping or the address space
			s.asks = pages / 2
			continue
		case errors.Is(err, unix.ENOENT):
			s.view.Drop(start, pages)
		default: // lazy, or unknown until the pages are filled in
			s.asks = min(2*pages, maxCheck)
		}
		s.known = start + uint64(pages)*pager.PageSize
	}
}
