package sockets

import (
	"errors"
	"fmt"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"
	"unsafe"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// thread is an operating system thread in a pod's network namespace, with its own credentials and directories.
type thread struct {
	descriptors int // /proc/self/fd
	scratch     int // an empty tmpfs, which is the thread's root; -1 until it is needed
}

// inNetwork runs do on a new thread, which then exits.
func inNetwork(netNS string, do func(*thread) error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()              // not unlocked, so that the thread exits with the goroutine
		if unix.Gettid() == unix.Getpid() { // the main thread never exits, and /proc/self shows its namespace and root
			defer runtime.UnlockOSThread()
			done <- inNetwork(netNS, do)
			return
		}
		t := &thread{descriptors: -1, scratch: -1}
		defer func() { closeAll(t.descriptors, t.scratch) }() // after the result: closing a mount is slow
		err := t.enter(netNS)
		if err == nil {
			err = do(t)
		}
		done <- err
	}()
	return <-done
}

func (t *thread) enter(netNS string) error {
	ns, err := netns.GetFromPath(netNS)
	if err != nil {
		return fmt.Errorf("opening the pod's network namespace: %w", err)
	}
	defer ns.Close()
	if t.descriptors, err = unix.Open("/proc/self/fd", unix.O_PATH|unix.O_CLOEXEC, 0); err != nil {
		return err
	}
	const keepCapabilities = 1 << 2 // SECBIT_NO_SETUID_FIXUP
	return errors.Join(netns.Set(ns), unix.Unshare(unix.CLONE_FS), unix.Prctl(unix.PR_SET_SECUREBITS, keepCapabilities, 0, 0, 0))
}

// as runs do with other credentials, which the kernel records for the peer of a socket. The thread keeps its capabilities.
func (t *thread) as(c credentials, do func() error) error {
	if err := t.setCredentials(c); err != nil {
		return fmt.Errorf("changing to user %d and group %d: %w", c.uid, c.gid, err)
	}
	return errors.Join(do(), t.setCredentials(credentials{}))
}

// setCredentials makes the system calls itself, because the usual functions change all threads.
func (*thread) setCredentials(c credentials) error {
	const unchanged = uintptr(^uint32(0))
	if err := unix.Setgroups(c.groups); err != nil {
		return err
	}
	for _, call := range [][2]uintptr{{unix.SYS_SETRESGID, uintptr(c.gid)}, {unix.SYS_SETRESUID, uintptr(c.uid)}} {
		if _, _, errno := unix.RawSyscall(call[0], unchanged, call[1], unchanged); errno != 0 {
			return errno
		}
	}
	return nil
}

// bind gives a socket a name. A path is created in the scratch file system, where nobody sees it.
func (t *thread) bind(fd int, name string) error {
	if name == "" {
		return nil
	}
	if name[0] != 0 {
		name, _, _ = strings.Cut(name, "\x00")
		dir, _ := path.Split(name)
		if err := t.enterScratch(); err != nil {
			return fmt.Errorf("creating a temporary file system: %w", err)
		}
		if err := errors.Join(os.RemoveAll(name), os.MkdirAll(dir+".", 0o755)); err != nil {
			return err
		}
	}
	address := struct { // unix.Bind would take a path that starts with @ for an abstract name
		family uint16
		path   [108]byte
	}{family: unix.AF_UNIX}
	length := 2 + copy(address.path[:], name)
	if _, _, errno := unix.Syscall(unix.SYS_BIND, uintptr(fd), uintptr(unsafe.Pointer(&address)), uintptr(length)); errno != 0 {
		return os.NewSyscallError("bind", errno)
	}
	return nil
}

func (t *thread) enterScratch() error {
	if t.scratch >= 0 {
		return unix.Fchdir(t.scratch)
	}
	config, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(config)
	if err := unix.FsconfigCreate(config); err != nil {
		return err
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err = unix.Fchdir(root); err == nil {
		err = unix.Chroot(".")
	}
	if err != nil {
		unix.Close(root)
		return err
	}
	t.scratch = root
	return nil
}

// reach calls use with an address of a bound socket. That works in whichever container its file is, even if it was deleted.
func (t *thread) reach(fd int, name string, use func(unix.Sockaddr) error) error {
	if abstract, ok := strings.CutPrefix(name, "\x00"); ok {
		return use(&unix.SockaddrUnix{Name: "@" + abstract})
	}
	const openFile = unix.SIOCPROTOPRIVATE // SIOCUNIXFILE in linux/un.h
	file, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), openFile, 0)
	if errno != 0 {
		return fmt.Errorf("opening the socket's file: %w", errno)
	}
	defer unix.Close(int(file))
	if err := unix.Fchdir(t.descriptors); err != nil {
		return err
	}
	return use(&unix.SockaddrUnix{Name: strconv.Itoa(int(file))})
}

// connect connects a unix socket to a bound one, without waiting for room in an accept queue.
func (t *thread) connect(fd, to int, name string, c credentials) error {
	return t.reach(to, name, func(address unix.Sockaddr) error {
		return t.as(c, func() error {
			return withoutBlocking(fd, func() error { return os.NewSyscallError("connect", unix.Connect(fd, address)) })
		})
	})
}
