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

// Options say what a pager is.
type Options struct {
	Dir        string      // of the store
	Containers []Container // whose restores it serves
	Version    string      // of this program
	Ahead      int         // how many pages are filled in while the pod, restored, waits to be let run
	State      int         // descriptor of what a pager that was killed has left; -1 for the first one
	Args       []string    // by which the program is started again if it is killed, but for --state; os.Args if nil
}

// Run is the life of a pager: it serves until all pages are filled in, or it is cancelled. The first one writes one line to its
// standard output when it is ready. It is called as what its process is for: if that is killed, the program is started again with
// its arguments and the flag --state. Signals that ask for an end are ignored, as the pod would go on with zeros.
func Run(opts Options) error {
	runtime.LockOSThread() // a fault doesn't wait for the scheduler
	signal.Ignore(syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGPIPE)
	if len(opts.Containers) > maxContainers {
		return fmt.Errorf("a pager serves at most %d containers", maxContainers)
	}
	if err := unix.Chdir("/"); err != nil {
		return err
	}
	if opts.State >= 0 {
		return succeed(opts)
	}
	return begin(opts)
}

// begin is the life of the first pager of a move.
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
	// Of a pager of this store whose restore was given up.
	if err := os.Remove(filepath.Join(opts.Dir, endName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := p.open(); err != nil {
		return err
	}
	if err := p.hire(); err != nil {
		return err
	}
	if err := p.sayReady(); err != nil {
		return errors.Join(err, p.leave())
	}
	if err := p.store.Punch(); err != nil { // the first time takes long, and nobody waits yet
		p.fail(err)
	}
	return p.run()
}

// succeed is the life of a pager that goes on where another was killed. It doesn't end because something is wrong: the descriptors
// must stay open.
func succeed(opts Options) error {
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
	if err := p.hire(); err != nil { // first: nobody else keeps the descriptors if this one is killed now
		return err
	}
	secure()
	if err := p.inherit(); err != nil {
		p.fail(err)
	}
	return p.run()
}

// tooQuick is how often in succession a pager may be killed before it has done anything. Then it isn't bad luck: the next one keeps
// the descriptors open, and says so.
const tooQuick = 4

// longEnough is how long a pager lives that wasn't killed by what it had to do.
const longEnough = time.Second

// inherit takes over what the pager before had in hand.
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

// closeInherited closes what was inherited and isn't known: connections of clients, who ask again, and what was about to be closed.
// What this process has opened itself is told by its close-on-exec flag, which the keeper has taken from all others.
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

// descriptors are those that the state knows.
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

// sayReady tells whoever started the pager, which listens no more then: what is said later goes to the log.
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

// maxDescriptors bounds those of a pager.
const maxDescriptors = maxSpaces + maxContainers + maxConns + maxClients + 256

// secure makes sure of what the pager needs when memory is short: that it isn't what the kernel ends, and doesn't wait for a disk.
// What can't be had is done without.
func secure() {
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0)
	// Of what is there: not of the store, which is mapped later. On fault, as the kernel would also fill the 64 MiB in which Go's
	// heap grows.
	_ = unix.Mlockall(unix.MCL_CURRENT | unix.MCL_ONFAULT)
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil && limit.Cur < maxDescriptors {
		limit.Cur = min(maxDescriptors, limit.Max)
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)
	}
}
