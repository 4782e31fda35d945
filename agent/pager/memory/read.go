package memory

import (
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// read reads whole pages starting at from and returns the number of bytes.
func (s *space) read(from uint64, into []byte) int {
	n := 0
	for n < len(into) {
		at, want := from+uint64(n), into[n:]
		var k int
		if seg := s.sharedAt(at); seg != nil {
			k = seg.read(at, want[:min(uint64(len(want)), seg.end-at)])
		} else {
			k = s.readPrivate(at, want[:min(uint64(len(want)), s.privateUntil(at)-at, atOnce*pager.PageSize)])
		}
		if k == 0 {
			break
		}
		n += k
	}
	if at := s.entry.address; at >= from && at < from+uint64(n) {
		copy(into[at-from:n], s.entry.content)
	}
	return n
}

const (
	// atOnce is the most pages that one call reads. It bounds the pages that are copied if the pod forks during the read.
	atOnce = 256
	// fewPages is the size up to which reading /proc/PID/mem is as fast as checking whether process_vm_readv can be used.
	fewPages = 4
)

// readPrivate reads up to atOnce private pages. process_vm_readv(2) is faster but pins the pages. Since Linux 5.19, pinning
// unshares every page that is shared after a fork (gup_must_unshare in mm/internal.h), so a Redis that is saving would need
// twice its memory. /proc/PID/mem leaves the pages shared, and also reads pages without read permission; see proc_pid_mem(5).
func (s *space) readPrivate(from uint64, into []byte) int {
	n := 0
	if pages := len(into) / pager.PageSize; pages > fewPages && s.isExclusive(from, pages) {
		local := [1]unix.Iovec{{Base: &into[0]}}
		local[0].SetLen(len(into))
		remote := [1]unix.RemoteIovec{{Base: uintptr(from), Len: len(into)}}
		if k, err := unix.ProcessVMReadv(s.pid, local[:], remote[:], 0); err == nil && s.lives() {
			n = whole(k)
		}
	}
	for n < len(into) {
		k, err := unix.Pread(s.mem, into[n:], int64(from)+int64(n))
		if err != nil || whole(k) == 0 {
			break
		}
		n += whole(k)
	}
	return n
}

// isExclusive reports whether no other process maps any of these pages.
func (s *space) isExclusive(from uint64, pages int) bool {
	var entries [atOnce]uint64
	size := pagetable.PageSize()
	pages = int((from%size + uint64(pages)*pager.PageSize + size - 1) / size)
	if n, err := pagetable.Read(s.pagemap, from, entries[:pages]); err != nil || n < pages {
		return false
	}
	for _, e := range entries[:pages] {
		if e&pagetable.Exclusive == 0 {
			return false
		}
	}
	return true
}

func whole(n int) int { return n &^ (pager.PageSize - 1) }
