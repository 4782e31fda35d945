package fill

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The limits of a pager.
const (
	maxContainers = 64
	maxConns      = 128  // concurrent CRIU connections
	maxSpaces     = 4096 // concurrent processes, restored or forked
	maxMoves      = 64   // remaps whose second event is pending
)

// shared is the state that survives a pager restart, in a memfd. It holds the unhandled event and the role of each descriptor.
// Descriptor numbers stay valid because the watchdog shares the table.
type shared struct {
	Magic   uint32
	Charge  uint32 // number of the active watchdog, or noWatchdog
	Quick   uint32 // restarts without progress; see tooQuick
	Starts  uint32
	Begun   uint32
	Control int32 // where clients connect
	Filled  uint64
	Faults  uint64

	// The mailbox. Mail.Event is nonzero from when an event is read until it is handled. Events are numbered so that a replay
	// can tell what was already done.
	Number uint64
	From   int32 // index in Spaces
	_      int32
	Mail   message

	Moves  [maxMoves]moved
	Doors  [maxContainers]restoreSocket
	Conns  [maxConns]conn
	Spaces [maxSpaces]place
}

// restoreSocket is the socket on which CRIU connects for one container.
type restoreSocket struct {
	Fd       int32 // -1: there is none
	Restored uint32
}

// conn is a connection from CRIU. Door is the index of its container.
type conn struct {
	Used uint32
	Fd   int32
	Door int32
}

// place records a space that is being served.
type place struct {
	Used uint32 // written last
	Fd   int32
	View int32  // ID of its view in the store
	_    int32  //
	Born uint64 // number of the fork event that created it
}

const (
	stateMagic = 0x64727631
	noWatchdog = ^uint32(0)
)

// newState creates the shared state and returns it with its descriptor.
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

// openState maps the state of a previous pager.
func openState(fd int) (*shared, error) {
	s, err := mapState(fd)
	if err == nil && s.Magic != stateMagic {
		err = fmt.Errorf("descriptor %d is not the state of a pager", fd)
	}
	return s, err
}

// mapState maps and locks the state. The kernel must be able to write an event there at any time. If the page had to be faulted
// in first, a kill during that fault could lose the event.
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
