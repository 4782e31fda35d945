package fill

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

const (
	// allKnown is above all addresses.
	allKnown = ^uint64(0)
	// maxCheck is of how many pages one question finds out whether they are lazy, and checks how many are asked at a time.
	maxCheck = 16 << 10
	checks   = 64
)

// check finds out of some pages whether they are lazy, and forgets those that aren't. The store knows more: pages of shared memory, of files, of
// stacks. CRIU has restored those, and nobody will ask for them; but a lazy mapping could grow over their place once they are gone, and nobody
// would tell of that.
//
// The kernel says whether a range is within one lazy mapping. So those cost a few questions each, whatever gaps they have; a page that isn't lazy, two.
func (p *process) check(s *space) {
	for range checks {
		start, ok := s.view.NextOwed(s.known)
		if !ok {
			s.known = allKnown
			return
		}
		pages := max(s.asks, 1)
		err := s.fd.probe(start, pages*pager.PageSize, p.unreadable)
		if pages == 1 && errors.Is(err, unix.ENOENT) { // see fill
			err = s.fd.probe(start, pager.PageSize, p.unreadable)
		}
		switch {
		case errors.Is(err, unix.EAGAIN): // an event is to be read first
			p.refused = true
			p.turn++
			return
		case pages > 1 && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EINVAL)): // beyond the mapping, or all addresses
			s.asks = pages / 2
			continue
		case errors.Is(err, unix.ENOENT):
			s.view.Drop(start, 1)
		default: // lazy; or it can't be told, and whoever fills them in will see
			s.asks = min(2*pages, maxCheck)
		}
		s.known = start + uint64(pages)*pager.PageSize
	}
}
