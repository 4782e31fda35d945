package memory

import "github.com/drover-mesh/drover/agent/internal/sys/pagetable"

// placed is a run of pages that are also physically contiguous.
type placed struct {
	span
	at uint64 // physical location of the first page, from the page map
}

func (p placed) of(address uint64) uint64 { return p.at + (address-p.start)/pagetable.PageSize() }

// places records where the pages of a space are in the host's memory or swap.
type places struct {
	before, now []placed // at the last scan, and in this one
	next        int      // index of the first run in before that may contain the next page
}

// begin starts a new scan.
func (p *places) begin() { p.before, p.now, p.next = p.now, p.before[:0], 0 }

// stays records a page's location and reports whether it is the same as in the last scan. Pages must be passed in order.
func (p *places) stays(page span, entry uint64) bool {
	at := entry & (pagetable.Frame | pagetable.File | pagetable.Swapped)
	if n := len(p.now); n > 0 && p.now[n-1].end == page.start && p.now[n-1].of(page.start) == at {
		p.now[n-1].end = page.end
	} else {
		p.now = append(p.now, placed{page, at})
	}
	for p.next < len(p.before) && p.before[p.next].end <= page.start {
		p.next++
	}
	return p.next < len(p.before) && p.before[p.next].start <= page.start && p.before[p.next].of(page.start) == at
}
