//go:build root

package offender

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/isolation"
)

// What people do to a container from outside.

// accepts lets somebody outside listen at a socket in the container, and accept whoever comes.
func accepts(t *testing.T, c *container) {
	listener, err := net.Listen("unix", filepath.Join(c.dir, "root/outside"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
	}()
}

// gives lets somebody outside give a descriptor to the container.
func gives(open func() (int, error)) func(*testing.T, *container) {
	return func(t *testing.T, c *container) {
		fd, err := open()
		require.NoError(t, err)
		t.Cleanup(func() { _ = unix.Close(fd) })
		listener, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		require.NoError(t, err)
		require.NoError(t, unix.Bind(listener, &unix.SockaddrUnix{Name: filepath.Join(c.dir, "root/outside")}))
		require.NoError(t, unix.Listen(listener, 1))
		go func() { _ = give(listener, fd) }()
	}
}

func executes(t *testing.T, c *container) {
	shell(t, "runc --root %s/runc exec --detach --env %s %s /offender </dev/null >/dev/null 2>&1", c.dir, isolation.Environ("child"), c.id)
	eventually(t, "the program", func() bool {
		for pid := range strings.FieldsSeq(read(filepath.Join(c.freezer().Path(), "cgroup.procs"))) {
			if pid != itoa(c.init) && read(filepath.Join("/proc", pid, "comm")) == "offender\n" {
				return true
			}
		}
		return false
	})
}

func TestASlowProbeIsAwaited(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "idle", options{})
	executes(t, c)
	defer time.AfterFunc(2*time.Second, func() {
		for pid := range strings.FieldsSeq(read(filepath.Join(c.freezer().Path(), "cgroup.procs"))) {
			if n, _ := strconv.Atoi(pid); n > 0 && n != c.init {
				_ = unix.Kill(n, unix.SIGKILL)
			}
		}
	}).Stop()
	require.Empty(t, p.look(t).Refusals)
}

// mounts puts a directory of the host into the container.
func mounts(t *testing.T, c *container) { mountInto(t, c, "part", unix.MS_PRIVATE) }

// mountsSlave adds a mount that receives those of the host.
func mountsSlave(t *testing.T, c *container) {
	mountInto(t, c, ".", unix.MS_SHARED)
	shell(t, "nsenter --mount --target %d mount --no-mtab --make-slave /mnt", c.init)
}

// mountInto binds a directory of a new tmpfs on /mnt.
func mountInto(t *testing.T, c *container, dir string, propagation uintptr) {
	source := t.TempDir()
	require.NoError(t, unix.Mount("host", source, "tmpfs", 0, ""))
	t.Cleanup(func() { _ = unix.Unmount(source, unix.MNT_DETACH) })
	require.NoError(t, unix.Mount("", source, "", propagation, ""))
	require.NoError(t, os.MkdirAll(filepath.Join(source, dir), 0o755))
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread is lost to its namespace
		done <- func() error {
			tree, err := unix.OpenTree(unix.AT_FDCWD, filepath.Join(source, dir), unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
			if err != nil {
				return err
			}
			defer unix.Close(tree)
			ns, err := unix.Open(filepath.Join("/proc", itoa(c.init), "ns/mnt"), unix.O_RDONLY, 0)
			if err != nil {
				return err
			}
			defer unix.Close(ns)
			if err := unix.Unshare(unix.CLONE_FS); err != nil {
				return err
			}
			if err := unix.Setns(ns, unix.CLONE_NEWNS); err != nil {
				return err
			}
			return unix.MoveMount(tree, "", unix.AT_FDCWD, "/mnt", unix.MOVE_MOUNT_F_EMPTY_PATH)
		}()
	}()
	require.NoError(t, <-done)
}

// traces attaches a debugger until the test ends.
func traces(t *testing.T, c *container) {
	begun, end, ended := make(chan error), make(chan struct{}), make(chan error)
	go func() {
		runtime.LockOSThread() // the tracer is a thread
		const seize, interrupt = 0x4206, 0x4207
		_, _, errno := unix.Syscall6(unix.SYS_PTRACE, seize, uintptr(c.init), 0, 0, 0, 0)
		begun <- result(errno)
		<-end
		_, _, _ = unix.Syscall6(unix.SYS_PTRACE, interrupt, uintptr(c.init), 0, 0, 0, 0)
		_, _ = unix.Wait4(c.init, nil, unix.WALL, nil)
		ended <- unix.PtraceDetach(c.init)
	}()
	require.NoError(t, <-begun)
	c.detach = sync.OnceFunc(func() {
		close(end)
		require.NoError(t, <-ended)
	})
	t.Cleanup(c.detach)
}

func addsDevice(t *testing.T, c *container) {
	shell(t, "ip -n %s link add extra0 type veth peer name extra1", c.pod.netns)
}

func addsRules(t *testing.T, c *container) {
	shell(t, "ip netns exec %s nft 'table inet extra { chain in { iif 7 drop; }; }'", c.pod.netns)
}

func connectsInAZone(t *testing.T, c *container) {
	shell(t, "ip netns exec %s nft 'table inet extra { chain out { type filter hook output priority raw; ct zone set 1; }; }'", c.pod.netns)
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		done <- connectIn(t, c.pod.netns)
	}()
	require.NoError(t, <-done)
}

func connectIn(t *testing.T, name string) error {
	ns, err := netns.GetFromName(name)
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := netns.Set(ns); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:7")
	if err != nil {
		return err
	}
	defer listener.Close()
	client, err := net.Dial("tcp", "127.0.0.1:7")
	if err != nil {
		return err
	}
	t.Cleanup(func() { client.Close() })
	server, err := listener.Accept()
	if err == nil {
		t.Cleanup(func() { server.Close() })
	}
	return err
}

// hasForked waits until the container's first process has a child: the thread that makes it can't tell.
func hasForked(t *testing.T, c *container) {
	require.Eventually(t, func() bool {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", c.init))
		return slices.ContainsFunc(lists, func(list string) bool {
			children, _ := os.ReadFile(list)
			return len(children) > 0
		})
	}, time.Minute, time.Millisecond)
}
