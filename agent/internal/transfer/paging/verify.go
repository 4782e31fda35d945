package paging

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// Verify checks that the store has every page that CRIU omitted from its images, because a missing page would read as zeros.
// CRIU lists no pages for large mappings. For those the scan is trusted; the tests of package memory compare it with CRIU.
// Verify also tells the store which mappings are wiped on fork.
func (rc *Receiver) Verify(p migrate.Plan, containers []string) error {
	s, err := store.Open(rc.Pagers.Dir(p.Pod.UID))
	if err != nil {
		return err
	}
	defer s.Close()
	var wiped []pager.Run
	for _, c := range containers {
		images := filepath.Join(rc.Node.MoveDir(p.ID), "images", c)
		err := criu.Pagemaps(images, func(pid int, found []criu.Extent) error {
			space := pager.Space{Container: c, Pid: pid}
			if page, absent := missing(s, space, found); absent {
				return fmt.Errorf("the page of %s at %#x was not sent", space, page)
			}
			mappings, err := criu.WipedOnFork(images, pid)
			for _, m := range mappings {
				wiped = append(wiped, pager.Run{Space: space, Start: m.Start, Pages: int((m.End - m.Start) / pager.PageSize)})
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("checking for missing memory: %w", err)
		}
	}
	return s.WipeOnFork(wiped)
}

// missing finds a page of a process that was omitted from the images and never sent.
//
// The kernel (mm/khugepaged.c) collapses small pages into huge pages even while a pod is frozen. CRIU then lists zero pages
// that did not exist during the scan. Such a page does not count as missing if CRIU lists its whole huge page, and part of that
// was sent. The source has checked that these pages are zero; see checkAdded in package memsync.
func missing(s *store.Sealed, space pager.Space, found []criu.Extent) (page uint64, absent bool) {
	for _, e := range found {
		for at, end := e.Address, e.Address+e.Pages*pager.PageSize; e.Lazy && at < end; {
			first, ok := s.Covers(pager.Run{Space: space, Start: at, Pages: int((end - at) / pager.PageSize)})
			if ok {
				break
			}
			huge := pagetable.HugePageSize()
			around := pager.Run{Space: space, Start: first &^ (huge - 1), Pages: int(huge / pager.PageSize)}
			if !s.Touches(around) || !holds(found, around) {
				return first, true
			}
			at = around.End()
		}
	}
	return 0, false
}

// holds reports whether found covers all pages of a run.
func holds(found []criu.Extent, r pager.Run) bool {
	i, _ := slices.BinarySearchFunc(found, r.Start, func(e criu.Extent, at uint64) int {
		if e.Address+e.Pages*pager.PageSize <= at {
			return -1
		}
		return 1
	})
	at := r.Start
	for ; i < len(found) && found[i].Address <= at && at < r.End(); i++ {
		at = found[i].Address + found[i].Pages*pager.PageSize
	}
	return at >= r.End()
}
