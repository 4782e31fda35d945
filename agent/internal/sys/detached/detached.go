// Package detached watches processes that outlive the agent and so need not be its children, such as conmon, CRIU
// and the fence. It also prepares their environment.
package detached

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// Environ returns the agent's environment without systemd's variables. A process that inherits NOTIFY_SOCKET can report
// to systemd in the agent's name, and runc waits for the container to do so. OpenTelemetry's variables are
// left out too, because they can hold the collector's credentials. Its PATH leads to [CRIU].
func Environ() []string {
	return slices.DeleteFunc(preferCRIU(os.Environ(), packagedCRIUDir), func(v string) bool {
		return strings.HasPrefix(v, "NOTIFY_SOCKET=") || strings.HasPrefix(v, "WATCHDOG_") || strings.HasPrefix(v, "LISTEN_") ||
			strings.HasPrefix(v, "OTEL_")
	})
}

// StartTime returns when a live process started, in clock ticks since boot. This tells it apart from a later process
// with the same PID. An error, such as running out of descriptors, does not mean that the process is dead.
func StartTime(pid int) (ticks uint64, alive bool, err error) {
	if pid <= 0 {
		return 0, false, nil
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return 0, false, nil
	}
	ticks, alive = runc.ParseStartTime(string(stat))
	return ticks, alive, err
}

// Wait waits until a process has exited.
func Wait(ctx context.Context, pid int) error {
	return wait(ctx, pid, func() bool { return true })
}

// WaitStarted is like Wait, but returns at once unless the process has the given StartTime.
func WaitStarted(ctx context.Context, pid int, start uint64) error {
	return wait(ctx, pid, func() bool {
		now, alive, _ := StartTime(pid)
		return alive && now == start
	})
}

func wait(ctx context.Context, pid int, same func() bool) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if err == nil {
		defer unix.Close(fd)
	}
	// Check after the open, so that both refer to one process. Check before looking at the error, because the open
	// also fails for a PID that a thread has since been given.
	if !same() || errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("watching process %d: %w", pid, err)
	}
	const pollMillis = 20 // how often ctx is checked
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, pollMillis)
		if n > 0 {
			return nil
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("watching process %d: %w", pid, err)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}
