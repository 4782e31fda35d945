package fill

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// process is the pager. It is single-threaded, so its decision about a page cannot race with an event that it has read. While
// an event is unread, the kernel refuses to fill in pages.
type process struct {
	opts    Options
	state   *shared
	stateFd int
	store   *store.Sealed // nil if it couldn't be opened

	epoll      int
	act        map[int32]func() // handlers for readable descriptors
	self       int              // pidfd of this process
	watchdog   int              // pid of the watchdog
	watchdogFd int

	spaces     []*space // indexed like shared.Spaces; nil for unused entries
	top        int      // one past the highest index in use
	turn       int      // index of the space being filled in
	checked    int      // index of the space last checked for process exit
	owed       []owed
	waiting    []waiting
	clients    []int     // connections subscribed to faults
	held       []int     // connections waiting for completion
	short      time.Time // filling is paused until then because memory is short
	backlog    backlog
	yielding   bool // the backlog has priority: only pages near a fault are filled in
	refused    bool // an event must be read before filling can continue
	crowded    bool // events are not read because the table of spaces is full
	cancelled  bool
	failed     string
	unreadable []byte // memory that not even the kernel can read
	unpunched  int    // pages filled in since store memory was last freed
	buf        []byte
	content    []byte // buffer of maxChunk pages
}

func newProcess(opts Options, state *shared, stateFd int) (*process, error) {
	p := &process{opts: opts, state: state, stateFd: stateFd, act: map[int32]func(){}, spaces: make([]*space, maxSpaces), buf: make([]byte, maxMessage), content: make([]byte, maxChunk*pager.PageSize)}
	var err error
	if p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, fmt.Errorf("making an epoll: %w", err)
	}
	if p.self, err = unix.PidfdOpen(os.Getpid(), 0); err != nil {
		return nil, fmt.Errorf("opening the pager's own process: %w", err)
	}
	if p.unreadable, err = unix.Mmap(-1, 0, pager.PageSize, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS); err != nil {
		return nil, fmt.Errorf("mapping a page: %w", err)
	}
	return p, nil
}

// watch calls act whenever fd is readable, until forget closes it.
func (p *process) watch(fd int, act func()) error { return p.watchFor(unix.EPOLLIN, fd, act) }

// watchFor is like watch for the given epoll_ctl(2) events.
func (p *process) watchFor(events uint32, fd int, act func()) error {
	event := unix.EpollEvent{Events: events, Fd: int32(fd)}
	if err := unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &event); err != nil {
		return fmt.Errorf("watching a descriptor: %w", err)
	}
	p.act[int32(fd)] = act
	return nil
}

// forget closes a watched descriptor. It removes it from the epoll set first, where it would stay as long as the previous
// watchdog has it open.
func (p *process) forget(fd int) {
	p.unwatch(fd)
	_ = unix.Close(fd)
}

// unwatch stops watching fd and leaves it open.
func (p *process) unwatch(fd int) {
	_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, fd, nil) // fails only if fd is not watched
	delete(p.act, int32(fd))
}

// run is the pager's event loop. A fault waits for at most one step of background work.
func (p *process) run() error {
	events, began := make([]unix.EpollEvent, 64), time.Now()
	for !p.over() {
		n, err := unix.EpollWait(p.epoll, events, p.pollTimeout())
		if err != nil && !errors.Is(err, unix.EINTR) {
			p.fail(fmt.Errorf("waiting for faults: %w", err))
			continue
		}
		for i := range max(n, 0) {
			if act := p.act[events[i].Fd]; act != nil {
				act()
			}
		}
		if p.failed == "" {
			p.retryFaults()
			p.work()
			if p.state.Quick > 0 && time.Since(began) > longEnough {
				p.state.Quick = 0
			}
		}
		p.reportFaults()
	}
	return p.leave()
}

// pollTimeout returns the epoll timeout in milliseconds.
func (p *process) pollTimeout() int {
	switch {
	case p.failed != "":
		return -1
	case len(p.owed) > 0 || p.refused || p.crowded || p.hasUnreported():
		return 1
	case time.Now().Before(p.short):
		return 10
	case !p.idle():
		return 0
	case p.yielding:
		return int(lull.Milliseconds())
	case p.state.Quick > 0:
		return int(longEnough.Milliseconds())
	}
	return -1
}

// over reports whether the pager is done: CRIU has handed over all processes and no pages are missing.
func (p *process) over() bool {
	if p.cancelled {
		return true
	}
	if p.failed != "" || p.state.Begun == 0 || p.state.Mail.Event != 0 || p.restored() < len(p.opts.Containers) {
		return false
	}
	return p.top == 0
}

// leave shuts down the pager and its watchdog. It records completion before it stops listening.
func (p *process) leave() error {
	socket := filepath.Join(p.opts.Dir, socketName)
	var err error
	if !p.cancelled && p.over() { // a rename works on a full disk; without the marker the pager counts as killed
		err = os.Rename(socket, filepath.Join(p.opts.Dir, endName))
	}
	activateWatchdog(p.state, noWatchdog)
	_ = unix.PidfdSendSignal(p.watchdogFd, unix.SIGKILL, nil, 0)
	_, _ = unix.Wait4(p.watchdog, nil, 0, nil)
	for _, c := range p.opts.Containers {
		_ = os.Remove(filepath.Join(c.Work, restoreSocketName)) // may be gone with its directory
	}
	if err == nil {
		err = os.Remove(socket)
	}
	if errors.Is(err, os.ErrNotExist) { // already renamed, possibly by an earlier pager
		return nil
	}
	return err
}

// fail records a fatal error and reports it to waiting clients. The pager keeps running to hold the descriptors open.
func (p *process) fail(err error) {
	if p.failed != "" {
		return
	}
	p.failed = err.Error()
	fmt.Fprintln(os.Stderr, time.Now().UTC().Format(time.RFC3339), p.failed)
	for _, fd := range slices.Clone(p.held) {
		p.reply(fd, answer{Error: p.failed})
	}
}

// startWatchdog starts and activates a watchdog, and replaces it if it is killed.
func (p *process) startWatchdog() error {
	args := p.opts.Args
	if args == nil {
		args = os.Args
	}
	if p.opts.State < 0 {
		args = append(args[:len(args):len(args)], "--state", strconv.Itoa(p.stateFd))
	}
	k := &watchdog{state: p.state, number: p.state.Charge + 1, pager: int32(p.self)}
	var err error
	if err := k.program(args); err != nil {
		return err
	}
	if p.watchdog, err = forkWatchdog(k); err != nil {
		return err
	}
	activateWatchdog(p.state, k.number)
	if p.watchdogFd, err = unix.PidfdOpen(p.watchdog, 0); err != nil {
		return fmt.Errorf("watching the keeper: %w", err)
	}
	return p.watch(p.watchdogFd, func() {
		p.forget(p.watchdogFd)
		_, _ = unix.Wait4(p.watchdog, nil, 0, nil)
		if err := p.startWatchdog(); err != nil {
			p.fail(err)
		}
	})
}
