//go:build root

package criu

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const page = 4096

// memory holds the private anonymous pages of a pod's processes, by their PIDs inside the pod.
type memory map[int32]map[uint64][]byte

// readMemory reads the memory of the frozen processes in a cgroup.
func readMemory(cgroup string) (memory, error) {
	list, err := os.ReadFile(filepath.Join(cgroup, "cgroup.procs"))
	if err != nil {
		return nil, err
	}
	all := memory{}
	for _, pid := range strings.Fields(string(list)) {
		status, err := os.ReadFile("/proc/" + pid + "/status")
		if err != nil {
			return nil, err
		}
		_, ids, _ := strings.Cut(string(status), "\nNSpid:")
		ids, _, _ = strings.Cut(ids, "\n")
		fields := strings.Fields(ids)
		inside, err := strconv.Atoi(fields[len(fields)-1])
		if err == nil {
			all[int32(inside)], err = readPages(pid)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func readPages(pid string) (map[uint64][]byte, error) {
	pages := map[uint64][]byte{}
	content, err := os.Open("/proc/" + pid + "/mem")
	if err != nil {
		return nil, err
	}
	defer content.Close()
	present, err := os.Open("/proc/" + pid + "/pagemap")
	if err != nil {
		return nil, err
	}
	defer present.Close()
	mappings, err := os.ReadFile("/proc/" + pid + "/maps")
	if err != nil {
		return nil, err
	}
	for _, line := range strings.Split(strings.TrimSpace(string(mappings)), "\n") {
		var start, end, offset, inode uint64
		var mode, device string
		if _, err := fmt.Sscanf(line, "%x-%x %s %x %s %d", &start, &end, &mode, &offset, &device, &inode); err != nil {
			return nil, fmt.Errorf("%q: %w", line, err)
		}
		if inode != 0 || mode[3] != 'p' || strings.Contains(line, "[v") || end-start >= podReserved {
			continue
		}
		entries := make([]byte, (end-start)/page*8)
		if _, err := present.ReadAt(entries, int64(start/page*8)); err != nil {
			return nil, err
		}
		for at := start; at < end; at += page {
			if binary.NativeEndian.Uint64(entries[(at-start)/page*8:])>>62 == 0 {
				continue
			}
			pages[at] = make([]byte, page)
			if _, err := content.ReadAt(pages[at], int64(at)); err != nil {
				return nil, err
			}
		}
	}
	return pages, nil
}

// pager supplies memory to a lazily restored pod; see CRIU's criu/uffd.c and userfaultfd(2).
type pager struct {
	from  memory
	tasks sync.WaitGroup
	ended chan struct{} // closed when the pod runs, or never will
	err   error         // why it never will; valid once ended
	fills chan error    // a result for each process
}

// startPager listens in a restore's work directory, where CRIU connects.
func startPager(t testing.TB, work string, from memory) *pager {
	t.Helper()
	listener, err := net.Listen("unix", filepath.Join(work, lazySocket))
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	const tasks = 16 // at most
	p := &pager{from: from, ended: make(chan struct{}), fills: make(chan error, tasks)}
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			err = p.serve(conn.(*net.UnixConn))
			conn.Close()
		}
		p.err = err
		close(p.ended)
	}()
	return p
}

// wait waits until all memory has been supplied.
func (p *pager) wait(t testing.TB) {
	t.Helper()
	<-p.ended
	require.NoError(t, p.err)
	p.tasks.Wait()
	close(p.fills)
	require.NotEmpty(t, p.fills)
	for err := range p.fills {
		require.NoError(t, err)
	}
}

func (p *pager) serve(conn *net.UnixConn) error {
	for {
		pid, uffd, err := nextTask(conn)
		if err != nil || pid == restoreFinished {
			return err
		}
		if pid < 0 { // a zombie
			continue
		}
		p.tasks.Go(func() {
			defer unix.Close(uffd)
			p.fills <- p.fill(&space{uffd: uffd, pages: maps.Clone(p.from[pid])})
		})
	}
}

// restoreFinished is sent in place of a PID.
const restoreFinished = 0x52535446

// nextTask receives the userfaultfd of the next process. The caller closes it.
func nextTask(conn *net.UnixConn) (pid int32, uffd int, err error) {
	var word [4]byte
	if _, err := io.ReadFull(conn, word[:]); err != nil {
		return 0, -1, err
	}
	pid = int32(binary.NativeEndian.Uint32(word[:]))
	if pid == restoreFinished || pid < 0 {
		return pid, -1, nil
	}
	rights := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(word[:1], rights)
	if err != nil {
		return 0, -1, err
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return 0, -1, errors.Join(errors.New("no descriptor of a process's memory"), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return 0, -1, err
	}
	return pid, fds[0], nil
}

// fill serves page faults until the pod runs, then supplies all remaining pages.
func (p *pager) fill(s *space) error {
	for {
		select {
		case <-p.ended:
			if p.err != nil {
				return nil // the process is gone
			}
			for at := range s.pages {
				if err := s.give(at); err != nil {
					return err
				}
			}
			return nil
		default:
		}
		if err := s.events(pollMillis); err != nil {
			return err
		}
	}
}

// space is the memory of a process while it is incomplete.
type space struct {
	uffd  int
	pages map[uint64][]byte
}

// events tracks the process's changes to its memory. It waits that many milliseconds for an event.
func (s *space) events(wait int) error {
	const fault, remove, unmap = 0x12, 0x15, 0x16
	if _, err := unix.Poll([]unix.PollFd{{Fd: int32(s.uffd), Events: unix.POLLIN}}, wait); err != nil && !errors.Is(err, unix.EINTR) {
		return err
	}
	var event [32]byte
	for {
		if _, err := unix.Read(s.uffd, event[:]); errors.Is(err, unix.EAGAIN) {
			return nil
		} else if err != nil {
			return err
		}
		first, second := binary.NativeEndian.Uint64(event[8:]), binary.NativeEndian.Uint64(event[16:])
		switch event[0] {
		case fault:
			if err := s.give(second &^ (page - 1)); err != nil {
				return err
			}
		case remove, unmap:
			for at := first; at < second; at += page {
				delete(s.pages, at)
			}
		default:
			return fmt.Errorf("event %#x, which this pod doesn't make", event[0])
		}
	}
}

// give makes one page present.
func (s *space) give(at uint64) error {
	const ioctlCopy, ioctlZero = 0xc028aa03, 0xc020aa04
	for {
		var errno unix.Errno
		if content := s.pages[at]; content != nil {
			request := struct{ to, from, length, mode, done uint64 }{at, uint64(uintptr(unsafe.Pointer(&content[0]))), page, 0, 0}
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(s.uffd), ioctlCopy, uintptr(unsafe.Pointer(&request)))
		} else {
			request := struct{ to, length, mode, done uint64 }{at, page, 0, 0}
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(s.uffd), ioctlZero, uintptr(unsafe.Pointer(&request)))
		}
		switch errno {
		case 0, unix.EEXIST, unix.ENOENT, unix.ESRCH: // already present, or no longer mapped
			return nil
		case unix.EAGAIN: // the process is changing its mappings: handle that first
			if err := s.events(0); err != nil {
				return err
			}
		default:
			return fmt.Errorf("page %#x: %w", at, errno)
		}
	}
}
