package pager

import (
	"fmt"
	"strconv"
	"strings"
)

// PageSize is the size of a page in bytes, as it is hashed, sent and stored. A kernel's page may consist of several.
const PageSize = 4096

// Space identifies an address space in a pod. It belongs to a process, to shared memory (see [Shared] and [Segment]), or to an
// in-memory file (see [File]).
type Space struct {
	Container string
	Pid       int // in the container's PID namespace, as in the names of CRIU's images
}

func (s Space) String() string {
	name, _, _ := strings.Cut(s.Container, sizeMark)
	return fmt.Sprintf("%s/%d", name, s.Pid)
}

// sharedMark prefixes the name of shared memory in Space.Container. No container name begins with it.
const sharedMark = "/"

// Shared returns the space of shared memory that has no file on disk: a memfd or a MAP_SHARED|MAP_ANONYMOUS mapping. Its
// addresses are offsets. name is the memfd's name as CRIU records it, and inode is its inode number on the source.
func Shared(name string, inode int) Space { return Space{Container: sharedMark + name, Pid: inode} }

// Shared reports whether s was created by [Shared], and with which arguments.
func (s Space) Shared() (name string, inode int, ok bool) {
	name, ok = strings.CutPrefix(s.Container, sharedMark)
	name, _, _ = strings.Cut(name, sizeMark)
	return name, s.Pid, ok
}

// sizeMark separates the name from the huge page size. No name contains it.
const sizeMark = "\x00"

// Sized returns s, a [Shared] space, marked with its page size in bytes. Huge pages are still transferred in units of PageSize.
func (s Space) Sized(page int64) Space {
	if page != PageSize {
		s.Container += sizeMark + strconv.FormatInt(page, 10)
	}
	return s
}

// PageSize returns the size given to [Space.Sized], or 0 if that is not a valid page size.
func (s Space) PageSize() int64 {
	_, digits, huge := strings.Cut(s.Container, sizeMark)
	if !huge {
		return PageSize
	}
	if page, err := strconv.ParseInt(digits, 10, 64); err == nil && page > PageSize && page&(page-1) == 0 {
		return page
	}
	return 0
}

// fileMark is like sharedMark, for in-memory files.
const fileMark = ":"

// File returns the space of a file on a tmpfs. The tmpfs has the same name on source and target. Addresses are offsets in the
// file, and inode is its inode number on the source.
func File(tmpfs string, inode int) Space { return Space{Container: fileMark + tmpfs, Pid: inode} }

// File reports whether s was created by [File], and with which arguments.
func (s Space) File() (tmpfs string, inode int, ok bool) {
	tmpfs, ok = strings.CutPrefix(s.Container, fileMark)
	return tmpfs, s.Pid, ok
}

// Apart reports whether s is shared memory, a file or a segment rather than the address space of a process.
func (s Space) Apart() bool {
	return strings.HasPrefix(s.Container, sharedMark) || strings.HasPrefix(s.Container, fileMark) || strings.HasPrefix(s.Container, segmentMark)
}

// Run is a run of adjacent pages of a space.
type Run struct {
	Space Space
	Start uint64 // address of its first byte, a multiple of PageSize
	Pages int
}

// End returns the address after the last byte of r.
func (r Run) End() uint64 { return r.Start + uint64(r.Pages)*PageSize }

// Slot identifies where the target stores a page's content. The source allocates slots from 1, lowest first, and may reuse a
// slot once no page refers to it. Pages with equal content share a slot.
type Slot uint32

// Zero is the slot of a page of zeros, which is never sent.
const Zero Slot = 0
