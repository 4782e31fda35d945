package preflight

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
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
		var pid, tid int
		switch n, _ := fmt.Sscanf(d.link, "/proc/%d/task/%d", &pid, &tid); {
		case n == 2 && pid != tid:
			sc.relies(p, preserve.ProcFiles)
		case f.is(unix.S_IFREG):
			p.files[d.link] = append(p.files[d.link], d.fd)
		case f.is(unix.S_IFIFO):
			sc.relies(p, preserve.NamedPipes)
		case f.is(unix.S_IFDIR):
			sc.checkListing(p, d)
		}
		return sc.checkFile(p, f, d.link, fmt.Sprintf("/proc/%d/fd/%d", p.pid, d.fd))
	case kind == "socket": // checkSockets checks them all at once
		ino := bracketed(rest)
		sc.checkOwner(p, d)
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

// borrow duplicates a descriptor of the process. The caller closes it.
func (p *process) borrow(fd int) (int, error) {
	pidfd, err := unix.PidfdOpen(p.pid, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(pidfd)
	return unix.PidfdGetfd(pidfd, fd, 0)
}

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
	sc.checkOwner(p, d)
	info, err := p.fdinfo(d.fd)
	if err != nil {
		return err
	}
	if flags(info)&unix.O_DIRECT != 0 { // criu/pipes.c, dump_one_pipe
		sc.refuse(p, "create pipes without O_DIRECT", "it has a pipe in packet mode")
	}
	return nil
}

// checkOwner finds a pipe or socket that does not belong to root. The agent itself restores the owner of the standard streams.
func (sc *scanner) checkOwner(p *process, d descriptor) {
	if d.fd <= unix.Stderr || slices.Contains(sc.uses[preserve.InodeOwners], p) {
		return
	}
	var st unix.Stat_t
	if unix.Stat(p.link(d.fd), &st) == nil && st.Uid != 0 {
		sc.relies(p, preserve.InodeOwners)
	}
}

// checkListing warns of a directory that has been read in part. The position has another meaning in the directory's copy.
func (sc *scanner) checkListing(p *process, d descriptor) {
	info, _ := p.fdinfo(d.fd)
	position, _ := strconv.ParseInt(field(info, "pos"), 10, 64)
	if position == 0 || strings.HasPrefix(d.link, "/proc") {
		return
	}
	dir, err := os.OpenFile(p.link(d.fd), unix.O_DIRECTORY|unix.O_NOATIME, 0)
	if err != nil {
		return
	}
	defer dir.Close()
	if _, err := dir.Seek(position, io.SeekStart); err != nil {
		return
	}
	if rest, _ := dir.Readdirnames(1); len(rest) > 0 {
		sc.warnIfPersistent(p, "move the pod when the listing has ended", "it is listing the directory %s, and may miss or repeat entries", d.link)
	}
}

func (sc *scanner) checkPipes(c *container) {
	if n := len(c.pipes); n > maxPipes {
		sc.refuseContainer(c, "use fewer pipes, or split the container", "its processes have %d pipes, and CRIU can dump at most %d", n, maxPipes)
	}
}
