package fill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// The protocol of CRIU's restore on lazy-pages.socket (criu/uffd.c). For each process, CRIU sends its namespace pid as an int32
// and then one byte that carries the userfaultfd. For a zombie it sends only -pid. A final message marks the end of the
// restore.
const (
	restoreSocketName = "lazy-pages.socket" // LAZY_PAGES_SOCK_NAME
	finished          = 0x52535446          // LAZY_PAGES_RESTORE_FINISHED
	pidSize           = 4
)

// open creates one socket per container for CRIU, and the control socket for clients.
func (p *process) open() error {
	for i, c := range p.opts.Containers {
		fd, err := listenAt(c.Work, restoreSocketName, unix.SOCK_STREAM)
		if err != nil {
			return err
		}
		p.state.Doors[i].Fd = int32(fd)
	}
	fd, err := listenAt(p.opts.Dir, socketName, unix.SOCK_SEQPACKET)
	if err != nil {
		return err
	}
	p.state.Control = int32(fd)
	return p.watchInherited()
}

// watchInherited watches the sockets and connections recorded in the shared state.
func (p *process) watchInherited() error {
	errs := []error{p.watch(int(p.state.Control), p.receive)}
	for i := range p.opts.Containers {
		errs = append(errs, p.watch(int(p.state.Doors[i].Fd), func() { p.accept(i) }))
	}
	for i := range p.state.Conns {
		if p.state.Conns[i].Used != 0 {
			errs = append(errs, p.watchConn(i))
		}
	}
	return errors.Join(errs...)
}

// listenAt listens on a socket in dir, even if the path exceeds the 108 bytes that unix(7) allows. Only root may connect.
func listenAt(dir, name string, kind int) (int, error) {
	path := filepath.Join(dir, name)
	at, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("listening on %s: %w", path, err)
	}
	defer unix.Close(at)
	fd, err := unix.Socket(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, fmt.Errorf("listening on %s: %w", path, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return -1, errors.Join(err, unix.Close(fd))
	}
	before := unix.Umask(0o177)
	err = unix.Bind(fd, &unix.SockaddrUnix{Name: filepath.Join("/proc/self/fd", strconv.Itoa(at), name)})
	unix.Umask(before)
	if err == nil {
		err = unix.Listen(fd, 128)
	}
	if err != nil {
		return -1, errors.Join(fmt.Errorf("listening on %s: %w", path, err), unix.Close(fd))
	}
	return fd, nil
}

// accept accepts a connection from CRIU, which may open several.
func (p *process) accept(i int) {
	for at := range p.state.Conns {
		if p.state.Conns[at].Used != 0 {
			continue
		}
		fd, _, err := unix.Accept4(int(p.state.Doors[i].Fd), unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
		if err != nil {
			return // the peer has disconnected
		}
		c := &p.state.Conns[at]
		c.Fd, c.Door = int32(fd), int32(i)
		c.Used = 1
		if err := p.watchConn(at); err != nil {
			p.fail(err)
		}
		return
	}
	p.fail(fmt.Errorf("more than %d restores are under way", maxConns))
}

// watchConn watches a CRIU connection in edge-triggered mode. The pid of a process arrives before its descriptor, and polling
// for the rest would take CPU time from the restore that is about to send it.
func (p *process) watchConn(at int) error {
	return p.watchFor(unix.EPOLLIN|unix.EPOLLET, int(p.state.Conns[at].Fd), func() {
		for {
			heard, err := p.readRestoreMessage(at)
			if err != nil {
				p.fail(fmt.Errorf("hearing of CRIU: %w", err))
			}
			if err != nil || !heard {
				return
			}
		}
	})
}

// readRestoreMessage handles the next message from CRIU and reports whether a complete one was available. It peeks at the
// message and consumes it only after handling it, so the next pager reads it again if this one is killed.
func (p *process) readRestoreMessage(at int) (bool, error) {
	c := &p.state.Conns[at]
	text, control := make([]byte, pidSize+1), make([]byte, unix.CmsgSpace(4))
	n, got, _, _, err := unix.Recvmsg(int(c.Fd), text, control, unix.MSG_PEEK|unix.MSG_CMSG_CLOEXEC|unix.MSG_DONTWAIT)
	switch {
	case errors.Is(err, unix.EINTR):
		return true, nil
	case errors.Is(err, unix.EAGAIN):
		return false, nil
	case err != nil || n == 0: // CRIU has exited, with or without finishing the restore
		c.Used = 0
		p.forget(int(c.Fd))
		return false, nil
	case n < pidSize:
		return false, nil
	}
	fds, err := descriptorsIn(control[:got])
	if err != nil {
		return false, err
	}
	pid := int32(binary.NativeEndian.Uint32(text))
	switch {
	case pid == finished:
		p.state.Doors[c.Door].Restored = 1
		return true, p.take(c, pidSize, fds)
	case pid < 0:
		return true, p.take(c, pidSize, fds)
	case n < pidSize+1:
		return false, p.take(c, 0, fds)
	case len(fds) != 1:
		return false, errors.Join(fmt.Errorf("process %d came with %d userfaultfds", pid, len(fds)), p.take(c, 0, fds))
	}
	if err := p.addProcess(pager.Space{Container: p.opts.Containers[c.Door].Name, Pid: int(pid)}, &fds); err != nil {
		return false, errors.Join(err, p.take(c, 0, fds))
	}
	return true, p.take(c, pidSize+1, fds)
}

// addProcess starts serving a process that is being restored, unless it is already served. If it keeps the descriptor, it
// removes it from fds.
func (p *process) addProcess(name pager.Space, fds *[]int) error {
	v := p.store.View(name)
	for i := range p.state.Spaces {
		at := &p.state.Spaces[i]
		switch {
		case at.Used == 0:
		case same(int(at.Fd), (*fds)[0]):
			return nil
		case v.ID() >= 0 && int(at.View) == v.ID():
			return fmt.Errorf("process %s is restored a second time", name)
		}
	}
	fd := (*fds)[0]
	*fds = nil
	return p.adopt(fd, v, 0)
}

// same reports whether two descriptors refer to the same open file (KCMP_FILE in kcmp(2)).
func same(a, b int) bool {
	self := uintptr(os.Getpid())
	r, _, errno := unix.Syscall6(unix.SYS_KCMP, self, self, 0, uintptr(a), uintptr(b), 0)
	return errno == 0 && r == 0
}

// take consumes n bytes from the connection, with any attached descriptors. It also closes fds, the copies made by peeking.
func (p *process) take(c *conn, n int, fds []int) error {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
	if n == 0 {
		return nil
	}
	got, _, _, _, err := unix.Recvmsg(int(c.Fd), p.buf[:n], nil, unix.MSG_WAITALL)
	if err == nil && got != n {
		err = fmt.Errorf("%d bytes of %d", got, n)
	}
	return err
}

func descriptorsIn(control []byte) ([]int, error) {
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil {
		return nil, err
	}
	var all []int
	for _, m := range messages {
		fds, err := unix.ParseUnixRights(&m)
		if err != nil {
			return nil, err
		}
		all = append(all, fds...)
	}
	return all, nil
}

// restored returns the number of containers that CRIU has reported as fully restored.
func (p *process) restored() int {
	n := 0
	for i := range p.opts.Containers {
		n += int(p.state.Doors[i].Restored)
	}
	return n
}

func (p *process) allRestored() bool { return p.restored() == len(p.opts.Containers) }
