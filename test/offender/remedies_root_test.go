//go:build root

package offender

import (
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// requireRemedy does what a refusal recommends. Then nothing is refused, and CRIU dumps the container. The remedies that do the
// same work in another way need a restore, so test/host has those.
func requireRemedy(t *testing.T, c *container, remedy string) {
	t.Helper()
	switch {
	case remedy == "detach the debugger" && c.detach != nil:
		c.detach()
	case remedy == "run it without SCHED_DEADLINE":
		require.NoError(t, unix.SchedSetAttr(c.init, &unix.SchedAttr{Size: unix.SizeofSchedAttr}, 0))
	case strings.HasPrefix(remedy, "unmount it"):
		shell(t, "nsenter --mount --target %d umount --no-mtab /mnt", c.init)
	case strings.HasSuffix(remedy, "(mount --make-private)"):
		shell(t, "nsenter --mount --target %d mount --no-mtab --make-private /mnt", c.init)
	case strings.HasPrefix(remedy, "remove it,"):
		shell(t, "ip -n %s link delete extra0", c.pod.netns)
	case strings.HasPrefix(remedy, "change those rules,"):
		shell(t, "ip netns exec %s nft delete table inet extra", c.pod.netns)
	case remedy == "use another kind of queue":
		shell(t, "nsenter --ipc --target %d unshare --mount sh -c 'mount -t mqueue none %[2]s; rm %[2]s/queue'", c.init, t.TempDir())
		fallthrough
	default: // close it, stop it, or run without it
		require.NoError(t, unix.Kill(c.init, unix.SIGUSR2))
		eventually(t, "it has undone its role", func() bool { return exists(c.disk + "/upper/undone") })
	}
	require.Empty(t, c.pod.look(t).Refusals, "after: %s", remedy)
	require.NoError(t, c.dump(t), "after: %s", remedy)
}

// undoOnSignal lets SIGUSR2 end the container's other processes, and release the descriptors and shared mappings that this one
// creates from now on. Then it creates /undone. It ignores errors, because the test sees whatever is left.
func undoOnSignal() {
	if os.Getpid() != 1 {
		return
	}
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, unix.SIGUSR2)
	read("/proc/self/maps") // makes Go open its poller, which must stay
	var own [maxDescriptors]bool
	for fd := range own {
		_, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		own[fd] = err == nil
	}
	go func() {
		<-asked
		entries, _ := os.ReadDir("/proc")
		for _, e := range entries {
			if pid, _ := strconv.Atoi(e.Name()); pid > 1 {
				_ = unix.Kill(pid, unix.SIGKILL)
				_, _ = unix.Wait4(pid, nil, unix.WALL, nil)
			}
		}
		for line := range strings.Lines(read("/proc/self/maps")) {
			var start, end uintptr
			var mode string
			if _, _ = fmt.Sscanf(line, "%x-%x %s", &start, &end, &mode); strings.HasSuffix(mode, "s") {
				_, _, _ = unix.Syscall(unix.SYS_MUNMAP, start, end-start, 0)
			}
		}
		for fd, keep := range own {
			if !keep {
				_ = unix.Close(fd)
			}
		}
		_ = os.Mkdir("/undone", 0o700)
	}()
}
