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

// process is a pager: one thread, which does one thing at a time. So what it decides about a page can't be overtaken by an event
// that it has read: what it hasn't read yet makes the kernel refuse.
type process struct {
	opts    Options
	state   *shared
	stateFd int
	store   *store.Sealed // nil if it couldn't be opened

	epoll    int
	act      map[int32]func() // what is done when a descriptor can be read
	self     int              // descriptor of this process
	keeper   int              // process id
	keeperFd int

	spaces     []*space // at the places that they have in the state; nil where there is none
	top        int      // above the last place
	turn       int      // the space that is filled in
	checked    int      // the space that was last looked at for its end
	owed       []owed
	waiting    []waiting
	clients    []int     // that want to know of faults
	held       []int     // that wait for the end
	short      time.Time // until when nothing is filled in, as memory is short
	backlog    backlog
	yielding   bool // to that: nothing is filled in but what is near a fault
	refused    bool // an event is to be read before anything can be filled in
	crowded    bool // events aren't read, as there is no room for another space
	cancelled  bool
	failed     string
	unreadable []byte // memory that not even the kernel can read
	unpunched  int    // pages that were filled in since memory was last given back
	buf        []byte
	content    []byte // of maxChunk pages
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

// watch has act called whenever fd can be read, until it is closed by forget.
func (p *process) watch(fd int, act func()) error { return p.watchFor(unix.EPOLLIN, fd, act) }

// watchFor is watch for these events: epoll_ctl(2).
func (p *process) watchFor(events uint32, fd int, act func()) error {
	event := unix.EpollEvent{Events: events, Fd: int32(fd)}
	if err := unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &event); err != nil {
		return fmt.Errorf("watching a descriptor: %w", err)
	}
	p.act[int32(fd)] = act
	return nil
}

// forget closes a descriptor that was watched. It is taken out of the epoll first: there it would stay while the keeper before this
// one still has it open.
func (p *process) forget(fd int) {
	p.unwatch(fd)
	_ = unix.Close(fd)
}

// unwatch ends what watch has begun, and leaves the descriptor open.
func (p *process) unwatch(fd int) {
	_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, fd, nil) // it fails only of one that isn't watched
	delete(p.act, int32(fd))
}

// run serves until nothing is left to do. A fault waits for one piece of work at most.
func (p *process) run() error {
	events, began := make([]unix.EpollEvent, 64), time.Now()
	for !p.over() {
		n, err := unix.EpollWait(p.epoll, events, p.patience())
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
			p.settle()
			p.work()
			if p.state.Quick > 0 && time.Since(began) > longEnough {
				p.state.Quick = 0
			}
		}
		p.tell()
	}
	return p.leave()
}

// patience is how long to wait for something to happen, in milliseconds.
func (p *process) patience() int {
	switch {
	case p.failed != "":
		return -1
	case len(p.owed) > 0 || p.refused || p.crowded || p.untold():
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

// over says whether all is done: CRIU has no more process to hand over, and no space lacks a page.
func (p *process) over() bool {
	if p.cancelled {
		return true
	}
	if p.failed != "" || p.state.Begun == 0 || p.state.Mail.Event != 0 || p.restored() < len(p.opts.Containers) {
		return false
	}
	return p.top == 0
}

// leave ends the pager and its keeper. That all is well stands there before nobody listens any more.
func (p *process) leave() error {
	socket := filepath.Join(p.opts.Dir, socketName)
	var err error
	if !p.cancelled && p.over() { // by another name for what is there, which a full disk has room for: without it the pager counts as killed
		err = os.Rename(socket, filepath.Join(p.opts.Dir, endName))
	}
	putInCharge(p.state, noKeeper)
	_ = unix.PidfdSendSignal(p.keeperFd, unix.SIGKILL, nil, 0)
	_, _ = unix.Wait4(p.keeper, nil, 0, nil)
	for _, c := range p.opts.Containers {
		_ = os.Remove(filepath.Join(c.Work, doorName)) // with the directory it may be gone
	}
	if err == nil {
		err = os.Remove(socket)
	}
	if errors.Is(err, os.ErrNotExist) { // it has its other name, perhaps by a pager before this one
		return nil
	}
	return err
}

// fail notes why nothing can be done any more, and tells those who wait for the end. The pager stays, for the descriptors.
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

// hire makes a keeper and puts it in charge, and does it again when that one is killed.
func (p *process) hire() error {
	args := p.opts.Args
	if args == nil {
		args = os.Args
	}
	if p.opts.State < 0 {
		args = append(args[:len(args):len(args)], "--state", strconv.Itoa(p.stateFd))
	}
	k := &keeper{state: p.state, number: p.state.Charge + 1, pager: int32(p.self)}
	var err error
	if err := k.program(args); err != nil {
		return err
	}
	if p.keeper, err = keep(k); err != nil {
		return err
	}
	putInCharge(p.state, k.number)
	if p.keeperFd, err = unix.PidfdOpen(p.keeper, 0); err != nil {
		return fmt.Errorf("watching the keeper: %w", err)
	}
	return p.watch(p.keeperFd, func() {
		p.forget(p.keeperFd)
		_, _ = unix.Wait4(p.keeper, nil, 0, nil)
		if err := p.hire(); err != nil {
			p.fail(err)
		}
	})
}
