package fill

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// From linux/userfaultfd.h.
const (
	uffdWake = 0x8010aa02 // UFFDIO_WAKE: _IOR(0xAA, 2, struct uffdio_range)
	uffdCopy = 0xc028aa03 // UFFDIO_COPY: _IOWR(0xAA, 3, struct uffdio_copy)
	uffdZero = 0xc020aa04 // UFFDIO_ZEROPAGE: _IOWR(0xAA, 4, struct uffdio_zeropage)

	eventFault  = 0x12 // UFFD_EVENT_PAGEFAULT
	eventFork   = 0x13
	eventRemap  = 0x14
	eventRemove = 0x15
	eventUnmap  = 0x16
)

// message is struct uffd_msg; Args is its union.
type message struct {
	Event uint8
	_     [7]uint8
	Args  [3]uint64
}

// messageSize is the size of each read. A message is handled before the next one is read.
const messageSize = int(unsafe.Sizeof(message{}))

// userfault is a non-blocking userfaultfd of another process.
type userfault int

// read reads the next message into memory that outlives the process, and reports whether there was one.
func (u userfault) read(into *message) (bool, error) {
	for {
		n, _, errno := unix.Syscall(unix.SYS_READ, uintptr(u), uintptr(unsafe.Pointer(into)), uintptr(messageSize))
		switch {
		case errno == unix.EINTR:
		case errno == unix.EAGAIN:
			return false, nil
		case errno != 0:
			return false, errno
		default:
			return n == uintptr(messageSize), nil
		}
	}
}

// copy installs pages and wakes the threads that wait for them. It returns the number installed. If that is zero, the error is:
//
//   - EEXIST: the first page is already present; its waiters are not woken
//   - ENOENT: the range is not within one registered mapping
//   - EAGAIN: the mappings are changing; retry after reading the event
//   - ESRCH: the process has exited or called execve
//   - EFAULT: the content can't be read
//   - ENOMEM: out of memory
func (u userfault) copy(to uint64, content []byte) (int, error) {
	return u.put(to, uintptr(unsafe.Pointer(&content[0])), len(content))
}

func (u userfault) put(to uint64, from uintptr, size int) (int, error) {
	arg := struct {
		dst, src, len, mode uint64
		copied              int64
	}{dst: to, src: uint64(from), len: uint64(size)}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(u), uffdCopy, uintptr(unsafe.Pointer(&arg)))
	if errno == 0 {
		return size / pager.PageSize, nil
	}
	if arg.copied > 0 {
		return int(arg.copied) / pager.PageSize, nil
	}
	return 0, gone(errno)
}

// zero installs a zero page. It returns the same errors as copy.
func (u userfault) zero(at uint64) error {
	arg := struct {
		start, len, mode uint64
		zeroed           int64
	}{start: at, len: pagetable.PageSize()}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(u), uffdZero, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		return gone(errno)
	}
	return nil
}

// gone normalizes the error for an exited process to ESRCH. Kernels before 4.13 return ENOSPC.
func gone(errno unix.Errno) error {
	if errno == unix.ENOSPC {
		return unix.ESRCH
	}
	return errno
}

// probe checks that a range lies within one registered mapping, without installing anything. It copies from unreadable memory,
// and the kernel looks up the mapping before it reads the source. It returns nil or one of copy's errors.
func (u userfault) probe(at uint64, size int, unreadable []byte) error {
	_, err := u.put(at, uintptr(unsafe.Pointer(&unreadable[0])), size)
	if errors.Is(err, unix.EFAULT) || errors.Is(err, unix.EEXIST) {
		return nil
	}
	return err
}

// wake wakes the threads that wait for pages in the range. A thread whose page is still missing faults again.
func (u userfault) wake(start, size uint64) error {
	arg := struct{ start, len uint64 }{start, size}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(u), uffdWake, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		return errno
	}
	return nil
}

// wakeAll wakes all blocked threads. The size of the user address space differs between machines and the kernel rejects a
// larger range, so wakeAll tries the known sizes from the largest down.
func (u userfault) wakeAll() error {
	const lowest = 1 << 20 // above any vm.mmap_min_addr that is in use, and below any mapping
	var err error
	page := pagetable.PageSize()
	for _, end := range []uint64{1<<56 - page, 1 << 52, 1 << 48, 1<<48 - page, 1 << 47, 1<<47 - page, 1 << 42, 1 << 39, 1 << 38, 1 << 36} {
		if err = u.wake(lowest, end-lowest); !errors.Is(err, unix.EINVAL) {
			return err
		}
	}
	return err
}
