package preflight

import (
	"fmt"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkPoll checks the files in an epoll set. It can have files that only other processes have open: one that this process has
// closed, or that another has added. CRIU restores a set in one process, so it can't restore those (criu/eventpoll.c, flush_eventpoll_dinfo_queue).
func (sc *scanner) checkPoll(p *process, d descriptor) error {
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	seen := map[int]int{} // occurrences of each descriptor number, which may have been reused
	for line := range strings.Lines(string(info)) {
		var fd, events int
		if n, _ := fmt.Sscanf(line, "tfd: %d events: %x", &fd, &events); n != 2 {
			continue
		}
		if events&unix.EPOLLONESHOT != 0 {
			sc.relies(p, preserve.EventDescriptors)
		}
		nth := seen[fd]
		seen[fd]++
		if !polls(p.pid, d.fd, fd, nth, fd) && !p.pollsAnother(d.fd, fd, nth) && !p.inherited(d) {
			sc.refuseIfPersistent(p, "create each epoll set after the fork, and remove a file from it before closing that",
				"its epoll set has a file (added as descriptor %d) that only other processes have open", fd)
		}
	}
	return nil
}

// polls reports whether the nth file added to an epoll set as number fd is the process's descriptor open.
func polls(pid, set, fd, nth, open int) bool {
	const kcmpEpoll = 7 // KCMP_EPOLL_TFD of kcmp(2)
	slot := [3]uint32{uint32(set), uint32(fd), uint32(nth)}
	r, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(pid), uintptr(pid), kcmpEpoll, uintptr(open), uintptr(unsafe.Pointer(&slot)), 0)
	return errno == 0 && r == 0
}

// pollsAnother reports whether the process has that file open under another number.
func (p *process) pollsAnother(set, fd, nth int) bool {
	fds, err := numbers(fmt.Sprintf("/proc/%d/fd", p.pid))
	if err != nil {
		return true // the process has exited
	}
	for _, open := range fds {
		if polls(p.pid, set, fd, nth, open) {
			return true
		}
	}
	return false
}

// inherited reports whether an ancestor has the same file. CRIU then dumps it from the ancestor.
func (p *process) inherited(d descriptor) bool {
	const kcmpFile = 0 // KCMP_FILE of kcmp(2)
	for a := p.parent; a != nil; a = a.parent {
		r, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(a.pid), uintptr(p.pid), kcmpFile, uintptr(d.fd), uintptr(d.fd), 0)
		if errno == 0 && r == 0 {
			return true
		}
	}
	return false
}
