package paging

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// hugePage is what a transparent huge page has, in bytes.
const hugePage = 2 << 20

// Verify makes sure that what CRIU has left out of the images is in the store: what isn't there would read as zeros. Of large mappings it lists
// nothing: there the scan is trusted, which the tests of package memory compare with CRIU. It also tells the store what children don't inherit.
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
			if page, is := missing(s, space, found); is {
				return fmt.Errorf("the page of %s at %#x was not sent", space, page)
			}
			mappings, err := criu.WipedOnFork(images, pid)
			for _, m := range mappings {
				wiped = append(wiped, pager.Run{Space: space, Start: m.Start, Pages: int((m.End - m.Start) / pager.PageSize)})
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("looking for memory that is missing: %w", err)
		}
	}
	return s.WipeOnFork(wiped)
}

// missing finds a page of a process that was left out of the images and never sent.
//
// The kernel (mm/khugepaged.c) makes huge pages of small ones also while a pod is frozen, so that CRIU finds pages of zeros that weren't there
// when the memory was looked at. They aren't missed: around them all is there, and something of that was sent. The source has made sure that
// they are zero ([leaving.checkAdded]).
func missing(s *store.Sealed, space pager.Space, found []criu.Extent) (page uint64, is bool) {
	for _, e := range found {
		for at, end := e.Address, e.Address+e.Pages*pager.PageSize; e.Lazy && at < end; {
			first, ok := s.Covers(pager.Run{Space: space, Start: at, Pages: int((end - at) / pager.PageSize)})
			if ok {
				break
			}
			around := pager.Run{Space: space, Start: first &^ (hugePage - 1), Pages: hugePage / pager.PageSize}
			if !s.Touches(around) || !holds(found, around) {
				return first, true
			}
			at = around.End()
		}
	}
	return 0, false
}

// holds tells whether all pages of a run were found.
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
