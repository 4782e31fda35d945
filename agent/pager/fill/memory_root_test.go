//go:build root

package fill

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// memory is a region with known expected content. Each page is zero or derived from its tag.
type memory struct {
	base  unsafe.Pointer
	tags  unsafe.Pointer // of the pages, one word each; 0 is zeros
	pages int
}

// newMemory maps a new region of the given number of pages.
func newMemory(pages int) (*memory, error) {
	base, err := unix.MmapPtr(-1, 0, nil, uintptr(pages)*pager.PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, err
	}
	tags, err := unix.MmapPtr(-1, 0, nil, uintptr(pages)*8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	return &memory{base, tags, pages}, err
}

//go:nosplit
func (m *memory) at(i int) unsafe.Pointer { return unsafe.Add(m.base, i*pager.PageSize) }

//go:nosplit
func (m *memory) tag(i int) *uint64 { return (*uint64)(unsafe.Add(m.tags, i*8)) }

// word returns word w of a page with the given tag.
//
//go:nosplit
func word(tag uint64, w int) uint64 {
	if tag == 0 {
		return 0
	}
	return (tag + uint64(w)) * 0x9e3779b97f4a7c15
}

// right reports whether page i has the expected content.
//
//go:norace
//go:nosplit
func (m *memory) right(i int) bool {
	p, tag := m.at(i), *m.tag(i)
	for w := range pager.PageSize / 8 {
		if *(*uint64)(unsafe.Add(p, w*8)) != word(tag, w) {
			return false
		}
	}
	return true
}

// write fills page i according to tag.
func (m *memory) write(i int, tag uint64) {
	p := m.at(i)
	for w := range pager.PageSize / 8 {
		*(*uint64)(unsafe.Add(p, w*8)) = word(tag, w)
	}
	*m.tag(i) = tag
}

// content returns the content of a page with the given tag.
func content(tag uint64) []byte {
	page := make([]byte, pager.PageSize)
	for w := range pager.PageSize / 8 {
		*(*uint64)(unsafe.Pointer(&page[w*8])) = word(tag, w)
	}
	return page
}

func (m *memory) check(i int) error {
	if m.right(i) {
		return nil
	}
	return fmt.Errorf("page %d should be %x and begins with %x; that would be tag %x", i, *m.tag(i), *(*uint64)(m.at(i)), *(*uint64)(m.at(i))*0xf1de83e19937733d)
}

// advise is madvise of pages.
//
//go:norace
//go:nosplit
func (m *memory) advise(i, pages int, advice uintptr) unix.Errno {
	_, _, errno := unix.RawSyscall6(unix.SYS_MADVISE, uintptr(m.at(i)), uintptr(pages)*pager.PageSize, advice, 0, 0, 0)
	if errno == 0 && advice == unix.MADV_DONTNEED {
		for n := range pages {
			*m.tag(i + n) = 0
		}
	}
	return errno
}

// renew maps new memory there.
//
//go:norace
//go:nosplit
func (m *memory) renew(i, pages int) unix.Errno {
	_, _, errno := unix.RawSyscall6(unix.SYS_MMAP, uintptr(m.at(i)), uintptr(pages)*pager.PageSize, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_FIXED, ^uintptr(0), 0)
	for n := range pages {
		*m.tag(i + n) = 0
	}
	return errno
}

// move remaps pages over others and maps new memory in their old place.
//
//go:norace
//go:nosplit
func (m *memory) move(from, to, pages int, flags uintptr) unix.Errno {
	size := uintptr(pages) * pager.PageSize
	_, _, errno := unix.RawSyscall6(unix.SYS_MREMAP, uintptr(m.at(from)), size, size, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED|flags, uintptr(m.at(to)), 0)
	if errno != 0 {
		return errno
	}
	for n := range pages {
		*m.tag(to + n) = *m.tag(from + n)
		*m.tag(from + n) = 0
	}
	if flags&unix.MREMAP_DONTUNMAP != 0 {
		return 0
	}
	return m.renew(from, pages)
}

// inChild forks a child that checks and changes its memory, and forks again up to deep times. Its exit code is the result.
//
//go:noinline
//go:norace
//go:nosplit
func (m *memory) inChild(seed uint64, deep int) (uintptr, unix.Errno) {
	pid, _, errno := unix.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if errno == 0 && pid == 0 {
		exit(m.childhood(seed, deep))
	}
	return pid, errno
}

//go:noinline
//go:norace
//go:nosplit
func (m *memory) childhood(seed uint64, deep int) uintptr {
	for ; ; deep-- {
		for range 40 {
			seed = seed*6364136223846793005 + 1442695040888963407
			if code := m.childsDeed(seed); code != 0 {
				return code
			}
		}
		if deep == 0 {
			return 0
		}
		pid, _, errno := unix.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
		if errno != 0 {
			return 5
		}
		if pid != 0 {
			var status int32
			if _, _, errno := unix.RawSyscall6(unix.SYS_WAIT4, pid, uintptr(unsafe.Pointer(&status)), 0, 0, 0, 0); errno != 0 || status != 0 {
				return 6
			}
			return 0
		}
	}
}

// childsDeed checks, discards or remaps some pages.
//
//go:norace
//go:nosplit
func (m *memory) childsDeed(seed uint64) uintptr {
	i := int(seed>>33) % (m.pages / block) * block
	if !m.right(i) {
		return 2
	}
	switch seed >> 60 {
	case 0:
		if m.advise(i, 3, unix.MADV_DONTNEED) != 0 || !m.right(i+1) {
			return 3
		}
	case 1:
		to := int(seed>>13&0xffff) % (m.pages / block) * block
		if to != i && (m.move(i, to, block, 0) != 0 || !m.right(to+1) || !m.right(i+1)) {
			return 4
		}
	}
	return 0
}

// block is the number of pages that are remapped together, so that no mapping ends within a block.
const block = 8
