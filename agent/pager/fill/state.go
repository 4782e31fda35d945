package fill

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// How much a pager can hold.
const (
	maxContainers = 64
	maxConns      = 128  // of CRIU, at a time
	maxSpaces     = 4096 // at a time: each process that was restored or has forked since
	maxMoves      = 64   // of mappings, whose second message hasn't come
)

// shared is what a pager leaves to its successor, in a memfd: what it has read and not yet done, and what its descriptors are. The
// numbers of descriptors stay right, as the keeper shares the table.
type shared struct {
	Magic   uint32
	Charge  uint32 // which keeper acts when the pager ends: they are numbered. noKeeper if none may
	Quick   uint32 // starts since something was last done: see tooQuick
	Starts  uint32
	Begun   uint32
	Control int32 // where clients connect
	Filled  uint64
	Faults  uint64

	// The mailbox. Event is not 0 from the read of a message until it is done. It has a number, so that what is done can be told
	// from what isn't.
	Number uint64
	From   int32 // place in Spaces
	_      int32
	Mail   message

	Moves  [maxMoves]moved
	Doors  [maxContainers]door
	Conns  [maxConns]conn
	Spaces [maxSpaces]place
}

// door is where CRIU connects for a container.
type door struct {
	Fd       int32 // -1: there is none
	Restored uint32
}

// conn is a connection of CRIU. Place 0 of the doors is that of the first container.
type conn struct {
	Used uint32
	Fd   int32
	Door int32
}

// place is a space that is served.
type place struct {
	Used uint32 // written last
	Fd   int32
	View int32  // its number in the store
	_    int32  //
	Born uint64 // number of the event by which it was forked
}

const (
	stateMagic = 0x64727631
	noKeeper   = ^uint32(0)
)

// newState makes the memory that pagers share, and its descriptor.
func newState() (*shared, int, error) {
	fd, err := unix.MemfdCreate("pager", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, -1, fmt.Errorf("making the pager's state: %w", err)
	}
	if err := unix.Ftruncate(fd, int64(unsafe.Sizeof(shared{}))); err != nil {
		return nil, -1, fmt.Errorf("making the pager's state: %w", err)
	}
	s, err := mapState(fd)
	if err != nil {
		return nil, -1, err
	}
	s.Magic = stateMagic
	return s, fd, nil
}

// openState maps the state that a pager has left.
func openState(fd int) (*shared, error) {
	s, err := mapState(fd)
	if err == nil && s.Magic != stateMagic {
		err = fmt.Errorf("descriptor %d is not the state of a pager", fd)
	}
	return s, err
}

// mapState maps it and locks it: the kernel must be able to write an event there at any time, and a page that had to be fetched
// first could come too late for one that is killed.
func mapState(fd int) (*shared, error) {
	size := int(unsafe.Sizeof(shared{}))
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil || stat.Size != int64(size) {
		return nil, fmt.Errorf("descriptor %d is not the state of a pager (%d bytes): %w", fd, stat.Size, err)
	}
	data, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return nil, fmt.Errorf("mapping the pager's state: %w", err)
	}
	if err := unix.Mlock(data); err != nil {
		return nil, fmt.Errorf("locking the pager's state: %w", err)
	}
	return (*shared)(unsafe.Pointer(&data[0])), nil
}
