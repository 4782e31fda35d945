package fill

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager/store"
)

// Options configures a pager.
type Options struct {
	Dir        string      // the store's directory
	Containers []Container // the containers being restored
	Version    string      // of this program
	Ahead      int         // number of pages to fill in between the restore and the resume
	State      int         // descriptor of a killed pager's shared state; -1 for the first pager
	Args       []string    // command line for a restart, without --state; os.Args if nil
}

// Run runs a pager until all pages are filled in or it is cancelled. The first pager writes one line to standard output when it
// is ready. Run must be the only job of its process: if the process is killed, the program is restarted with the same arguments
// plus --state. Termination signals are ignored, because the pod would read zeros after an exit.
func Run(opts Options) error {
	runtime.LockOSThread() // so that a fault doesn't wait for the Go scheduler
	signal.Ignore(syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGPIPE)
	if len(opts.Containers) > maxContainers {
		return fmt.Errorf("a pager serves at most %d containers", maxContainers)
	}
	if err := unix.Chdir("/"); err != nil {
		return err
	}
	if opts.State >= 0 {
		return takeOver(opts)
	}
	return begin(opts)
}

// begin runs the first pager of a move.
func begin(opts Options) error {
	secure()
	state, fd, err := newState()
	if err != nil {
		return err
	}
	p, err := newProcess(opts, state, fd)
	if err != nil {
		return err
	}
	if p.store, err = store.Open(opts.Dir); err != nil {
		return err
	}
	// An abandoned restore from this store may have left its completion marker.
	if err := os.Remove(filepath.Join(opts.Dir, endName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := p.open(); err != nil {
		return err
	}
	if err := p.startWatchdog(); err != nil {
		return err
	}
	if err := p.sayReady(); err != nil {
		return errors.Join(err, p.leave())
	}
	if err := p.store.Punch(); err != nil { // the first call is slow, and no fault is waiting yet
		p.fail(err)
	}
	return p.run()
}

// takeOver runs a pager that replaces a killed one. It keeps running if the takeover fails, because the descriptors must stay
// open.
func takeOver(opts Options) error {
	state, err := openState(opts.State)
	if err != nil {
		return err
	}
	state.Starts++
	state.Quick++
	p, err := newProcess(opts, state, opts.State)
	if err != nil {
		return err
	}
	if err := p.startWatchdog(); err != nil { // first, so that the descriptors survive if this pager is killed too
		return err
	}
	secure()
	if err := p.inherit(); err != nil {
		p.fail(err)
	}
	return p.run()
}

// tooQuick is the number of consecutive deaths without progress that counts as a crash loop. The next pager only holds the
// descriptors open and reports the failure.
const tooQuick = 4

// longEnough is the uptime after which a pager is no longer considered to be in a crash loop.
const longEnough = time.Second

// inherit takes over the previous pager's descriptors and state.
func (p *process) inherit() error {
	if err := closeInherited(p.descriptors()); err != nil {
		return err
	}
	if err := p.watchInherited(); err != nil {
		return err
	}
	if p.state.Quick >= tooQuick {
		return fmt.Errorf("it was killed %d times in succession before it had done anything", p.state.Quick)
	}
	var err error
	if p.store, err = store.Open(p.opts.Dir); err != nil {
		return err
	}
	return p.resume()
}

// closeInherited closes the inherited descriptors that are not in known. They are connections of clients, which retry, or
// descriptors that were about to be closed. Only the descriptors that this process opened have close-on-exec set, because the
// watchdog cleared it on all others.
func closeInherited(known map[int32]bool) error {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("looking at what was inherited: %w", err)
	}
	for _, e := range entries {
		fd, err := strconv.Atoi(e.Name())
		if err != nil || fd <= unix.Stderr {
			continue
		}
		if known[int32(fd)] {
			unix.CloseOnExec(fd)
			continue
		}
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
			_ = unix.Close(fd)
		}
	}
	return nil
}

// descriptors returns the descriptors recorded in the shared state.
func (p *process) descriptors() map[int32]bool {
	s := p.state
	known := map[int32]bool{int32(p.stateFd): true, s.Control: true}
	for i := range p.opts.Containers {
		known[s.Doors[i].Fd] = true
	}
	for _, c := range s.Conns {
		if c.Used != 0 {
			known[c.Fd] = true
		}
	}
	for _, sp := range s.Spaces {
		if sp.Used != 0 {
			known[sp.Fd] = true
		}
	}
	if s.Mail.Event == eventFork {
		known[int32(s.Mail.Args[0])] = true
	}
	return known
}

// sayReady reports readiness to the parent, which then stops reading. Later output goes to the log.
func (p *process) sayReady() error {
	f, err := os.OpenFile(filepath.Join(p.opts.Dir, logName), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("opening the pager's log: %w", err)
	}
	defer f.Close()
	if _, err := fmt.Println(ready); err != nil {
		return fmt.Errorf("telling the agent that the pager serves: %w", err)
	}
	for _, fd := range []int{unix.Stdout, unix.Stderr} {
		if err := unix.Dup3(int(f.Fd()), fd, 0); err != nil {
			return fmt.Errorf("leaving the agent's pipe: %w", err)
		}
	}
	return nil
}

// maxDescriptors is the most descriptors that a pager needs.
const maxDescriptors = maxSpaces + maxContainers + maxConns + maxClients + 256

// secure protects the pager under memory pressure: it is exempt from the OOM killer and its memory is locked. This is best
// effort.
func secure() {
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0)
	// Lock only the current mappings, which excludes the store. Lock on fault, or the kernel would populate the 64 MiB that Go
	// reserves for its heap.
	_ = unix.Mlockall(unix.MCL_CURRENT | unix.MCL_ONFAULT)
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil && limit.Cur < maxDescriptors {
		limit.Cur = min(maxDescriptors, limit.Max)
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)
	}
}
