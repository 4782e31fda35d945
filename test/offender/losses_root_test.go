//go:build root

package offender

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/preflight"
)

// onThread runs a function on a thread of its own, which then stays idle.
func onThread(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- do()
		forever()
	}()
	return <-done
}

// lossy has one of each kind of state that no move keeps.
func lossy() error {
	dir, err := unix.Open("/usr/bin", unix.O_DIRECTORY, 0)
	_, err2 := unix.Getdents(dir, make([]byte, 256))
	_, err3 := unix.SysvShmGet(unix.IPC_PRIVATE, 1, unix.IPC_CREAT|0o600)
	return errors.Join(err, err2, err3, messageQueue(), onThread(func() error { return unix.Unshare(unix.CLONE_FS) }),
		onThread(func() error { return errors.Join(unix.Unshare(unix.CLONE_FS), unix.Chdir("/usr")) }))
}

// demanding has one of each kind of state that needs a patched CRIU.
func demanding() error {
	var pipe [2]int
	acl := []byte{2, 0, 0, 0, 1, 0, 6, 0, 0, 0, 0, 0, 4, 0, 4, 0, 0, 0, 0, 0, 0x20, 0, 0, 0, 0, 0, 0, 0} // u::rw,g::r,o::-
	_, err := unix.Eventfd(0, unix.EFD_SEMAPHORE)
	set, err2 := unix.EpollCreate1(0)
	timer, err3 := unix.TimerfdCreate(unix.CLOCK_REALTIME, 0)
	semaphores, _, errno := unix.Syscall(unix.SYS_SEMGET, unix.IPC_PRIVATE, 1, 0o600)
	raise := [3]int16{0, 1, 0} // struct sembuf
	_, _, errno2 := unix.Syscall(unix.SYS_SEMOP, semaphores, uintptr(unsafe.Pointer(&raise)), 1)
	return errors.Join(err, err2, err3, result(errno), result(errno2), lockedMapping(),
		unix.EpollCtl(set, unix.EPOLL_CTL_ADD, timer, &unix.EpollEvent{Events: unix.EPOLLONESHOT}),
		unix.TimerfdSettime(timer, unix.TFD_TIMER_ABSTIME|unix.TFD_TIMER_CANCEL_ON_SET, &unix.ItimerSpec{}, nil),
		unix.Pipe(pipe[:]), unix.Fchown(pipe[0], 1000, 1000), unix.Setxattr("/dev/shm", "system.posix_acl_default", acl, 0),
		onThread(func() error { return unix.Prctl(unix.PR_SET_TIMERSLACK, 12345, 0, 0, 0) }))
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "lossy", options{})
	shell(t, `nsenter --ipc --target %[2]d sh -c 'echo 1 >/proc/sys/kernel/shm_rmid_forced'
ip -n %[1]s address add 192.0.2.1/32 dev lo; ip -n %[1]s address add 192.0.2.2/32 dev lo
ip -n %[1]s route add blackhole 198.51.100.0/24 table 7; ip -n %[1]s rule add priority 9 table 7
tc -n %[1]s qdisc add dev lo root pfifo`, p.netns, c.init)
	target := p.target()
	target.Landlocked = func(tid int) bool { return tid == c.init }
	report, err := preflight.Scan(limited(t), target)
	require.NoError(t, err)
	require.NotNil(t, find(report.Refusals, "the POSIX message queue /queue"))
	require.NotNil(t, find(report.Refusals, "segment is not attached"))
	harms := []string{
		"landlock .*restricted by Landlock", "network-setup .*routing rule .priority 9", "network-setup .*a route to 198.51.100.0/24",
		"network-setup .*192.0.2.2", "thread-directory .*works in /usr ",
	}
	require.Len(t, report.Harms, len(harms))
	for _, want := range harms {
		require.Regexp(t, want, strings.ReplaceAll(fmt.Sprint(report.Harms), "} {", "\n"))
	}
	want := []string{"offender (pid 1) in container app: it is listing the directory /usr/bin,", "of its own (CLONE_FS)", "a queueing discipline (pfifo)"}
	for _, part := range want {
		require.Contains(t, strings.Join(report.Warnings, "\n"), part)
	}
	require.Len(t, report.Warnings, len(want))

	// The remedies that the findings recommend.
	shell(t, `nsenter --ipc --target %[2]d unshare --mount sh -c 'echo 0 >/proc/sys/kernel/shm_rmid_forced; mount -t mqueue none %[3]s; rm %[3]s/queue'
ip -n %[1]s address del 192.0.2.2/32 dev lo; ip -n %[1]s route flush table 7; ip -n %[1]s rule del priority 9`, p.netns, c.init, t.TempDir())
	left := p.look(t)
	require.Len(t, left.Refusals, 1, "only the descriptor of the queue")
	require.Len(t, left.Harms, 1)
	require.Empty(t, left.Harms[0].Fix)
}

func replacedMount() error {
	return errors.Join(os.WriteFile("/source", []byte("old"), 0o600), os.WriteFile("/shown", nil, 0o600),
		unix.Mount("/source", "/shown", "", unix.MS_BIND, ""), os.Remove("/source"))
}

func TestAPodsOwnMountOfADeletedFile(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	p.run(t, "app", "replaced mount", mighty())
	require.Regexp(t, "replaced-mount container app has mounted a file at /shown", fmt.Sprint(p.look(t).Harms))
}

func lockedMapping() error {
	fd, err := unix.Open("/index", unix.O_CREAT|unix.O_RDWR, 0o600)
	_, err2 := unix.Mmap(fd, 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	return errors.Join(err, err2, unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
}

func TestStateThatNeedsPatches(t *testing.T) {
	t.Parallel()
	kinds := func(role string) (all []string) {
		p := newPod(t)
		p.run(t, "app", role, options{})
		for _, use := range p.look(t).Uses {
			all = append(all, string(use.Kind))
		}
		return all
	}
	idle, found := kinds("idle"), kinds("demanding")
	for _, kind := range []string{"event-descriptors", "inode-owners", "mapped-lock", "process-settings", "semaphore-undo", "system-v-state", "timers", "tmpfs-attributes"} {
		require.Contains(t, found, kind)
		require.NotContains(t, idle, kind)
	}
}

// Under cgroup v1 an unpatched CRIU waits forever for a process that is both stopped and frozen.
func TestAStoppedProcess(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	c := p.run(t, "app", "idle", options{})
	stopped := func() bool { return strings.Contains(read(fmt.Sprintf("/proc/%d/status", c.init)), "State:\tT") }
	require.NoError(t, unix.Kill(c.init, unix.SIGSTOP))
	eventually(t, "it has stopped", stopped)
	require.Equal(t, !c.freezer().v2(), strings.Contains(fmt.Sprint(p.look(t).Uses), "stopped-processes"))
	require.NoError(t, c.dump(t))
	eventually(t, "it is stopped again", stopped)
}
