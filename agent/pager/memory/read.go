package memory

import (
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// read reads whole pages from an address on, and gives how many bytes.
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
	// atOnce is how many pages are read at a time: no more are copied for the pod if it forks just then.
	atOnce = 256
	// fewPages are read as fast by /proc/PID/mem as it could be found out whether they needn't be.
	fewPages = 4
)

// readPrivate reads up to atOnce pages of the address space itself. process_vm_readv(2) is the faster way, but it pins them, for which Linux since 5.19
// gives the process a copy of its own of each that it shares since a fork (gup_must_unshare in mm/internal.h): a Redis that saves would need
// twice its memory. /proc/PID/mem leaves them as they are, and also reads what has no permission to be read: proc_pid_mem(5).
func (s *space) readPrivate(from uint64, into []byte) int {
	n := 0
	if pages := len(into) / pager.PageSize; pages > fewPages && s.hasAlone(from, pages) {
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

// hasAlone tells that no other process maps any of these pages.
func (s *space) hasAlone(from uint64, pages int) bool {
	var entries [atOnce]uint64
	if n, err := readEntries(s.pagemap, from, entries[:pages]); err != nil || n < pages {
		return false
	}
	for _, e := range entries[:pages] {
		if e&entryExclusive == 0 {
			return false
		}
	}
	return true
}

func whole(n int) int { return n &^ (pager.PageSize - 1) }
