package memory

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// From include/uapi/linux/userfaultfd.h and fs.h in the kernel's source.
const (
	userModeOnly   = 1 // UFFD_USER_MODE_ONLY: needs no privilege
	uffdAPI        = 0xaa
	uffdFeatures   = 1<<0 | 1<<13 | 1<<15 // PAGEFAULT_FLAG_WP, WP_UNPOPULATED, WP_ASYNC: Linux 6.7
	uffdRegisterWP = 1 << 1               // UFFDIO_REGISTER_MODE_WP
	uffdProtect    = 1 << 0               // UFFDIO_WRITEPROTECT_MODE_WP

	scanProtect = 1 << 0 // PM_SCAN_WP_MATCHING: write-protect the reported pages
	scanCheck   = 1 << 1 // PM_SCAN_CHECK_WPASYNC: fail where that can't be done
)

type (
	uffdioAPI      struct{ api, features, ioctls uint64 }
	uffdioRegister struct{ start, length, mode, ioctls uint64 }
	uffdioProtect  struct{ start, length, mode uint64 }
	uffdioRange    struct{ start, length uint64 }
)

const (
	ioctlUffdAPI      = 3<<30 | uintptr(unsafe.Sizeof(uffdioAPI{}))<<16 | uffdAPI<<8 | 0x3f
	ioctlUffdRegister = 3<<30 | uintptr(unsafe.Sizeof(uffdioRegister{}))<<16 | uffdAPI<<8
	ioctlUffdForget   = 2<<30 | uintptr(unsafe.Sizeof(uffdioRange{}))<<16 | uffdAPI<<8 | 0x01
	ioctlUffdProtect  = 3<<30 | uintptr(unsafe.Sizeof(uffdioProtect{}))<<16 | uffdAPI<<8 | 0x06
)

// writeProtect tracks writes by write-protecting pages after they are reported. The kernel lifts the protection by itself on
// the first write, so the pod never waits for us. Tracking ends when the userfaultfd is closed, for whatever reason.
//
// New and remapped mappings are not registered with the userfaultfd, so the scan fails on them. They are then registered, and
// all their pages count as unknown.
type writeProtect struct {
	uffd  int
	flags uint64 // of scans
}

func (t *writeProtect) pages(w walker, pagemap int, of mapping, visit func(span, state)) error {
	if !of.anonymous { // file mappings have few private pages, and registering them slows their faults
		return hash{}.pages(w, pagemap, of, visit)
	}
	from, err := w.walk(pagemap, of, t.flags, func(s span, is uint64) {
		if is&pageWritten != 0 {
			visit(s, written)
		} else {
			visit(s, clean)
		}
	})
	switch {
	case errors.Is(err, unix.EPERM) && from == of.start:
		return t.register(w, pagemap, of, visit)
	case errors.Is(err, unix.EPERM): // just remapped; report the rest, since some of it may have been protected
		of.start = from
		return guess(w, pagemap, of, 0, visit)
	}
	return err
}

func (t *writeProtect) register(w walker, pagemap int, of mapping, visit func(span, state)) error {
	// Don't register the mappings of a frozen pod. A registered mapping may merge with its neighbour, and the dump is already
	// reading them.
	flags := t.flags
	if flags&scanProtect == 0 || !t.watch(of.span) {
		flags = 0 // frozen, registered with another userfaultfd, or just unmapped
	}
	return guess(w, pagemap, of, flags, visit)
}

// watch registers a mapping with the userfaultfd and leaves all its pages unprotected.
//
// Pages moved there by mremap may be marked as protected although they are writable. This happens before Linux 6.13
// (CVE-2025-21696) and when mappings merge. A scan would report them as clean forever, so the mark is cleared first.
func (t *writeProtect) watch(of span) bool {
	r := uffdioRegister{start: of.start, length: of.end - of.start, mode: uffdRegisterWP}
	if ioctl(t.uffd, ioctlUffdRegister, unsafe.Pointer(&r)) != nil {
		return false
	}
	const sparse = 1 << 30 // most of the range is unpopulated or unmarked
	if t.protect(of, 0, sparse) == nil {
		return true
	}
	_ = ioctl(t.uffd, ioctlUffdForget, unsafe.Pointer(&uffdioRange{r.start, r.length})) // the next scan tries again
	return false
}

// guess reports all pages of the mapping as unknown.
func guess(w walker, pagemap int, of mapping, flags uint64, visit func(span, state)) error {
	see := func(s span, _ uint64) { visit(s, unknown) }
	from, err := w.walk(pagemap, of, flags, see)
	if errors.Is(err, unix.EPERM) {
		of.start = from
		_, err = w.walk(pagemap, of, 0, see)
	}
	return err
}

// takeWritten returns the pages of a shared mapping that a process may have written, and protects them again, step bytes at a
// time.
//
// Every unwritten page has a mark, whether or not the process has touched it. A page that the kernel unmaps keeps the mark only
// if it had one, and an exited process has no marks. So a written page never looks clean.
func (t *writeProtect) takeWritten(w *scanWalker, pagemap int, of span, step uint64) (written []span, err error) {
	var clean []span
	_, err = w.scan(pagemap, of, scanArg{
		flags: scanCheck, categoryInverted: pageWritten, categoryMask: pageWritten, categoryAnyOf: pagePresent | pageSwapped, // a mark without a page counts as swapped
	}, func(s span, _ uint64) { clean = add(clean, s) })
	written = minus([]span{of}, clean)
	if t.flags&scanProtect == 0 {
		return written, err
	}
	if errors.Is(err, unix.EPERM) && t.watch(of) {
		written, err = []span{of}, nil
	}
	if err != nil {
		return nil, err
	}
	// A page written between the two calls is either in written already, or stays unmarked and is found by the next scan.
	written = bridged(written, 16*pager.PageSize) // a call costs as much as several pages
	for _, s := range written {
		if err := t.protect(s, uffdProtect, step); err != nil {
			return nil, err
		}
	}
	return written, nil
}

// begin turns off protection for a frozen pod, because protecting takes longer than scanning and a frozen pod writes nothing.
// If the pod resumes, the earlier writes are reported again.
func (t *writeProtect) begin(frozen bool) error {
	if t.flags = scanCheck; !frozen {
		t.flags |= scanProtect
	}
	return nil
}

func (t *writeProtect) release() error {
	if err := unix.Close(t.uffd); err != nil {
		return fmt.Errorf("closing a userfaultfd: %w", err)
	}
	return nil
}

// newWriteProtect returns the method if the kernel supports it, which it tests on this process.
func newWriteProtect(w walker) (*method, error) {
	if _, ok := w.(*scanWalker); !ok {
		return nil, errors.New("this kernel has no PAGEMAP_SCAN (Linux 6.7)")
	}
	fd, err := newUserfaultfd()
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if err := enable(fd); err != nil {
		return nil, err
	}
	return &method{name: WriteProtect, track: trackWriteProtect}, nil
}

// newUserfaultfd creates a userfaultfd for this process.
func newUserfaultfd() (int, error) {
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC|unix.O_NONBLOCK|userModeOnly, 0, 0)
	if errno != 0 {
		return -1, fmt.Errorf("making a userfaultfd: %w", errno)
	}
	return int(fd), nil
}

// protect write-protects a range, or unprotects it if mode is 0, step bytes at a time.
func (t *writeProtect) protect(of span, mode, step uint64) error {
	for ; of.start < of.end; of.start += step {
		p := uffdioProtect{start: of.start, length: min(of.end-of.start, step), mode: mode}
		if err := ioctl(t.uffd, ioctlUffdProtect, unsafe.Pointer(&p)); err != nil {
			return fmt.Errorf("write-protecting memory: %w", err)
		}
	}
	return nil
}

func enable(uffd int) error {
	api := uffdioAPI{api: uffdAPI, features: uffdFeatures}
	if err := ioctl(uffd, ioctlUffdAPI, unsafe.Pointer(&api)); err != nil {
		return fmt.Errorf("asking for asynchronous write protection (Linux 6.7): %w", err)
	}
	return nil
}

func ioctl(fd int, request uintptr, argument unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument)); errno != 0 {
		return errno
	}
	return nil
}

// trackWriteProtect makes a userfaultfd in each of the processes.
func trackWriteProtect(spaces []*space) error {
	var victims []victim
	var chosen []*space
	var errs []error
	flush := func() {
		if len(victims) > 0 {
			errs = append(errs, adopt(chosen, victims))
		}
		victims, chosen = victims[:0], chosen[:0]
	}
	for _, s := range spaces {
		at, err := findSyscall(s)
		if err != nil {
			errs = append(errs, fmt.Errorf("process %d: %w", s.pid, err))
			continue
		}
		victims = append(victims, victim{thread: s.thread(), pidfd: int64(s.process), syscall: at})
		if chosen = append(chosen, s); len(chosen) == len(operation{}.victims) {
			flush()
		}
	}
	flush()
	return errors.Join(errs...)
}

// adopt creates the userfaultfds and gives each to its space.
func adopt(spaces []*space, victims []victim) error {
	results, err := operate(victims)
	errs := []error{err}
	for i, v := range results {
		if v.fd < 0 {
			errs = append(errs, fmt.Errorf("process %d: making a userfaultfd in it: %w", spaces[i].pid, unix.Errno(v.errno)))
			continue
		}
		if err := enable(int(v.fd)); err != nil {
			unix.Close(int(v.fd))
			errs = append(errs, err)
			continue
		}
		spaces[i].tracker = &writeProtect{uffd: int(v.fd)}
	}
	return errors.Join(errs...)
}

// findSyscall finds a system call instruction in a process's vDSO, whose address is in the auxiliary vector; see getauxval(3).
func findSyscall(s *space) (uint64, error) {
	const sysinfoEhdr, entry, size = 33, 16, 8192 // AT_SYSINFO_EHDR; a pair of words; bytes of the vDSO to search
	vector, err := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", s.pid))
	if err != nil {
		return 0, err
	}
	for ; len(vector) >= entry; vector = vector[entry:] {
		if binary.NativeEndian.Uint64(vector) != sysinfoEhdr {
			continue
		}
		base := binary.NativeEndian.Uint64(vector[8:])
		code := make([]byte, size)
		n, err := unix.Pread(s.mem, code, int64(base))
		if err != nil {
			return 0, fmt.Errorf("reading its vDSO: %w", err)
		}
		instruction := binary.NativeEndian.AppendUint64(nil, syscallInstruction)[:syscallSize]
		for i := 0; i < n; i += instructionAlignment {
			if bytes.HasPrefix(code[i:n], instruction) {
				return base + uint64(i), nil
			}
		}
	}
	return 0, errors.New("no system call instruction found in its vDSO")
}

// thread returns the thread to stop: the main thread on the first attempt, then others, which may be easier to stop.
func (s *space) thread() int64 {
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", s.pid))
	if err != nil || len(tasks) == 0 {
		return int64(s.pid)
	}
	id, err := strconv.ParseInt(tasks[max(s.tries-1, 0)%len(tasks)].Name(), 10, 64)
	if err != nil {
		return int64(s.pid)
	}
	return id
}
