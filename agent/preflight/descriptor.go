package preflight

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// descriptor is an open file of a process.
type descriptor struct {
	fd   int
	link string // the target of its link in /proc: "/a/path", "socket:[123]", "anon_inode:[eventpoll]"
}

// maxPipes is how many pipes CRIU can dump at once (NR_PIPES_WITH_DATA in criu/include/pipes.h).
const maxPipes = 1024

// checkDescriptors checks a process's open files, in the order of CRIU's dump_one_file (criu/files.c).
func (sc *scanner) checkDescriptors(p *process) error {
	fds, err := numbers(fmt.Sprintf("/proc/%d/fd", p.pid))
	if err != nil {
		return err
	}
	sc.report.Descriptors += len(fds)
	for _, fd := range fds {
		link, err := readLink(p.link(fd))
		if isGone(err) {
			continue
		}
		if err != nil {
			return err
		}
		if err := sc.checkDescriptor(p, descriptor{fd, link}); err != nil && !isGone(err) {
			return err
		}
	}
	return nil
}

func (sc *scanner) checkDescriptor(p *process, d descriptor) error {
	kind, rest, _ := strings.Cut(d.link, ":")
	switch {
	case strings.HasPrefix(d.link, "/"), strings.HasPrefix(d.link, "(unreachable)"):
		f, err := statFile(p.link(d.fd))
		if err != nil {
			return err
		}
		return sc.checkFile(p, f, d.link, fmt.Sprintf("/proc/%d/fd/%d", p.pid, d.fd))
	case kind == "socket": // checkSockets checks them all at once
		ino := bracketed(rest)
		sc.addHolder("socket", ino, p)
		if _, ok := sc.ends[ino]; !ok {
			sc.ends[ino] = socketRef{p, d}
		}
	case kind == "pipe":
		return sc.checkPipe(p, d, bracketed(rest))
	case kind == "pidfd":
		return sc.checkPidfd(p, d)
	case kind == "anon_inode":
		return sc.checkAnonymous(p, d, strings.Trim(rest, "[]"))
	case strings.HasPrefix(rest, "["):
		sc.checkNamespaceFile(p, d.link)
	default:
		sc.refuse(p, "close "+d.link, "it has %q open, which CRIU does not support", d.link)
	}
	return nil
}

// link is the path of a descriptor in /proc.
func (p *process) link(fd int) string { return fmt.Sprintf("/proc/%d/fd/%d", p.pid, fd) }

// fdinfo reads /proc/PID/fdinfo/FD (proc_pid_fdinfo(5)).
func (p *process) fdinfo(fd int) ([]byte, error) {
	return os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", p.pid, fd))
}

// field finds the value of the first line "name: value".
func field(info []byte, name string) string {
	for line := range bytes.Lines(info) {
		if value, ok := strings.CutPrefix(string(line), name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// flags parses a descriptor's open(2) flags.
func flags(info []byte) int64 {
	n, _ := strconv.ParseInt(field(info, "flags"), 8, 64)
	return n
}

// bracketed reads the inode number in "[123]".
func bracketed(text string) uint64 {
	n, _ := strconv.ParseUint(strings.Trim(text, "[]"), 10, 64)
	return n
}

func (sc *scanner) checkPipe(p *process, d descriptor, ino uint64) error {
	p.container.pipes[ino] = true
	sc.addHolder("pipe", ino, p)
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	if flags(info)&unix.O_DIRECT != 0 { // criu/pipes.c, dump_one_pipe
		sc.refuse(p, "create pipes without O_DIRECT", "it has a pipe in packet mode")
	}
	return nil
}

func (sc *scanner) checkPipes(c *container) {
	if n := len(c.pipes); n > maxPipes {
		sc.refuseContainer(c, "use fewer pipes, or split the container", "its processes have %d pipes, and CRIU can dump at most %d", n, maxPipes)
	}
}
