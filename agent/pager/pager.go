package pager

import (
	"fmt"
	"strconv"
	"strings"
)

// PageSize is the size of a page in bytes.
const PageSize = 4096

// Space is an address space of a pod: that of a process, of memory that processes share, see [Shared] and [Segment], or of a file in memory: [File].
type Space struct {
	Container string
	Pid       int // in the container's PID namespace: the number that CRIU's images have in their names
}

func (s Space) String() string {
	name, _, _ := strings.Cut(s.Container, sizeMark)
	return fmt.Sprintf("%s/%d", name, s.Pid)
}

// sharedMark comes before the name of shared memory where others have a container's name, which doesn't begin with it.
const sharedMark = "/"

// Shared is the space of memory that processes share without a file: that of a memfd, or of MAP_SHARED|MAP_ANONYMOUS. Its
// addresses are offsets in it. name is the memfd's, as CRIU has it, and inode its number at the source.
func Shared(name string, inode int) Space { return Space{Container: sharedMark + name, Pid: inode} }

// Shared tells such a space, and what it was made of.
func (s Space) Shared() (name string, inode int, ok bool) {
	name, ok = strings.CutPrefix(s.Container, sharedMark)
	name, _, _ = strings.Cut(name, sizeMark)
	return name, s.Pid, ok
}

// sizeMark is in no name. Behind it is the size of huge pages.
const sizeMark = "\x00"

// Sized is a space of [Shared] whose memory has pages of that size, in bytes: huge ones, unless it is PageSize. It crosses by the small ones.
func (s Space) Sized(page int64) Space {
	if page != PageSize {
		s.Container += sizeMark + strconv.FormatInt(page, 10)
	}
	return s
}

// PageSize is what was given to [Space.Sized]; 0 if that was no size of a page.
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

// fileMark is sharedMark for files that are in memory.
const fileMark = ":"

// File is the space of a file in memory: on a tmpfs that has that name at both ends. Its addresses are offsets in the file, and inode is
// its number at the source.
func File(tmpfs string, inode int) Space { return Space{Container: fileMark + tmpfs, Pid: inode} }

// File tells such a space, and what it was made of.
func (s Space) File() (tmpfs string, inode int, ok bool) {
	tmpfs, ok = strings.CutPrefix(s.Container, fileMark)
	return tmpfs, s.Pid, ok
}

// Apart tells the spaces that are no process's.
func (s Space) Apart() bool {
	return strings.HasPrefix(s.Container, sharedMark) || strings.HasPrefix(s.Container, fileMark) || strings.HasPrefix(s.Container, segmentMark)
}

// Run is a run of adjacent pages of a space.
type Run struct {
	Space Space
	Start uint64 // address of its first byte, a multiple of PageSize
	Pages int
}

// End is the address behind its last byte.
func (r Run) End() uint64 { return r.Start + uint64(r.Pages)*PageSize }

// Slot is the place of a page's content at the target. The source gives the numbers out, from 1 on, the lowest first, and may
// give one out again once no page has that content any more. Pages of equal content share a slot.
type Slot uint32

// Zero is the slot of a page of zeros, which is never sent.
const Zero Slot = 0
