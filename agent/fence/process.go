package fence

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Options configure a fence process.
type Options struct {
	Dir     string // holds the sockets of this node's fences; only root may enter it
	Version string // of this program
}

// ready is the line that a fence prints once it is serving.
const ready = "ready"

// Run is the main function of a fence process. It writes one line to standard output, then serves on a socket in
// opts.Dir until it is asked to exit. It ignores termination signals, because pods would keep running without it,
// unless the host is shutting down. SIGKILL kills it.
func Run(opts Options) error {
	runtime.LockOSThread()
	signal.Ignore(syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGTERM)
	go exitOnShutdown(asked)
	if err := unix.Chdir("/"); err != nil {
		return err
	}
	weak := harden()
	path := socketPath(opts.Dir, os.Getpid())
	listener, err := listen(path)
	if err != nil {
		return err
	}
	s, err := newServer(listener, opts.Version, weak)
	if err == nil {
		err = rehearse()
	}
	if err == nil {
		err = sayReady(filepath.Join(opts.Dir, logName))
	}
	if err == nil {
		err = s.run()
	}
	err = errors.Join(err, os.Remove(path))
	tidy(opts.Dir)
	return err
}

// exitOnShutdown exits on a signal during a host shutdown, which waits for all remaining processes. PID 1 is then
// systemd-shutdown(8), whose name /proc cuts to 15 characters.
func exitOnShutdown(asked <-chan os.Signal) {
	for range asked {
		if name, err := os.ReadFile("/proc/1/comm"); err == nil && strings.HasPrefix(string(name), "systemd-shutdow") {
			os.Exit(0)
		}
	}
}

// tidy removes the directory when the last fence exits, unless its log has content.
func tidy(dir string) {
	log := filepath.Join(dir, logName)
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 1 {
		return
	}
	if info, err := os.Stat(log); err == nil && info.Size() == 0 {
		_ = os.Remove(log) // a leftover does no harm
		_ = os.Remove(dir)
	}
}

// logName is the file to which a fence writes why it had to exit.
const logName = "log"

// sayReady notifies the process that started the fence. That process then stops reading, so later output goes to the
// log.
func sayReady(log string) error {
	f, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("opening the fence's log: %w", err)
	}
	defer f.Close()
	if _, err := fmt.Println(ready); err != nil {
		return fmt.Errorf("telling the agent that the fence is ready: %w", err)
	}
	for _, fd := range []int{unix.Stdout, unix.Stderr} {
		if err := unix.Dup3(int(f.Fd()), fd, 0); err != nil {
			return fmt.Errorf("leaving the agent's pipe: %w", err)
		}
	}
	return nil
}

// socketPath returns the socket of the fence with that PID. Each has its own, so that a new fence can start before the
// old one exits.
func socketPath(dir string, pid int) string { return filepath.Join(dir, fmt.Sprint(pid)) }

func listen(path string) (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, fmt.Errorf("creating the fence's socket: %w", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) { // left by an earlier process with this PID
		return -1, errors.Join(err, unix.Close(fd))
	}
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		return -1, errors.Join(fmt.Errorf("binding the fence's socket %s: %w", path, err), unix.Close(fd))
	}
	if err := errors.Join(unix.Chmod(path, 0o600), unix.Listen(fd, maxClients)); err != nil {
		return -1, errors.Join(fmt.Errorf("listening on the fence's socket %s: %w", path, err), unix.Close(fd))
	}
	return fd, nil
}

// harden makes sure that the fence can always act: it gets CPU priority, locked memory and protection from the OOM
// killer. It returns what the host denied.
func harden() string {
	var weak []string
	// Free memory before locking it, or it would stay locked.
	debug.FreeOSMemory()
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0); err != nil {
		weak = append(weak, fmt.Sprintf("the OOM killer may kill it: %v", err))
	}
	// The lowest real-time priority is above all pods. If the cgroup has no real-time budget (CONFIG_RT_GROUP_SCHED),
	// fall back to the best nice value.
	realtime := &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: 1}
	if unix.SchedSetAttr(0, realtime, 0) != nil {
		if err := unix.Setpriority(unix.PRIO_PROCESS, 0, -20); err != nil {
			weak = append(weak, fmt.Sprintf("it may have to wait for CPU time: %v", err))
		}
	}
	// Lock on fault: whatever the fence touches stays in memory, and rehearse touches what it needs. Without
	// MCL_ONFAULT the kernel would also populate the 64 MiB reserved for Go's heap.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		weak = append(weak, fmt.Sprintf("it may wait for the disk: its memory isn't locked: %v", err))
	}
	return strings.Join(weak, "; ")
}

// rehearse freezes a dummy pod, so that all code and memory for a real freeze is paged in and locked beforehand.
func rehearse() error {
	fd, err := unix.MemfdCreate("rehearsal", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("rehearsing a freeze: %w", err)
	}
	again, err := unix.Dup(fd)
	if err != nil {
		return errors.Join(fmt.Errorf("rehearsing a freeze: %w", err), unix.Close(fd))
	}
	g := NewGuard()
	g.Hold("rehearsal", []Freezer{&cgroup{control: fd, stateFD: again, freeze: []byte("FROZEN"), thaw: []byte("THAWED"), frozen: []byte("FROZEN")}})
	defer g.Drop("rehearsal")
	t, err := openTimers()
	if err != nil {
		return err
	}
	defer t.close()
	now := Now()
	g.lease = Instant{Boot: now.Boot + 1, Wall: now.Wall + 1}
	if err := t.set(g.lease); err != nil {
		return err
	}
	polled := []unix.PollFd{{Fd: int32(t.boot), Events: unix.POLLIN}}
	if _, err := unix.Poll(polled, 100); err != nil && !errors.Is(err, unix.EINTR) {
		return fmt.Errorf("rehearsing a freeze: %w", err)
	}
	t.clear(t.boot)
	g.Look(Now())
	if all := g.held(); !all[0].Still {
		return errors.New("rehearsing a freeze: it had no effect")
	}
	return nil
}
