package fill

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// maxClients bounds how many ask a pager, or wait for it, at a time.
const maxClients = 128

// receive takes a client in, which then says what it wants.
func (p *process) receive() {
	fd, _, err := unix.Accept4(int(p.state.Control), unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
	if err != nil {
		return // it has left
	}
	if len(p.clients)+len(p.held) >= maxClients || p.watch(fd, func() { p.listen(fd) }) != nil {
		_ = unix.Close(fd)
	}
}

// listen answers a client. One that is to be told of more stays, and all that comes of it then is that it leaves.
func (p *process) listen(fd int) {
	n, err := unix.Read(fd, p.buf)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
		return
	}
	var r request
	if slices.Contains(p.clients, fd) || slices.Contains(p.held, fd) || err != nil || n == 0 || json.Unmarshal(p.buf[:n], &r) != nil {
		p.dismiss(fd)
		return
	}
	switch {
	case r.Op == opWait && p.failed != "":
		p.reply(fd, answer{Error: p.failed})
	case r.Op == opWait:
		p.held = append(p.held, fd)
	case r.Op == opFaults:
		p.clients = append(p.clients, fd)
		for i := range p.waiting {
			p.waiting[i].told = false
		}
	default:
		a := answer{}
		if err := p.obey(r); err != nil {
			a.Error = err.Error()
		}
		a.Progress = p.progress()
		p.reply(fd, a)
	}
}

// reply is the last word to a client. One that doesn't take it asks again.
func (p *process) reply(fd int, a answer) {
	_ = say(fd, a)
	p.dismiss(fd)
}

func (p *process) dismiss(fd int) {
	is := func(other int) bool { return other == fd }
	p.clients, p.held = without(p.clients, is), without(p.held, is)
	p.forget(fd)
}

func (p *process) obey(r request) error {
	switch r.Op {
	case opProgress:
	case opBegin:
		p.state.Begun, p.backlog.begun = 1, time.Now()
	case opArrived:
		p.arrived(r.Pages)
		p.recheck()
	case opCancel:
		p.cancelled = true
	default:
		return fmt.Errorf("%q is not known to this pager", r.Op)
	}
	return nil
}

// arrived lets what has come be filled in, also in forked processes.
func (p *process) arrived(pages []pager.Run) {
	for _, s := range p.all() {
		for _, r := range pages {
			if s != nil && s.name == r.Space {
				s.come = append(s.come, r)
			}
		}
		if s != nil && p.store.Absent() == 0 {
			s.again()
		}
	}
}

func (p *process) progress() Progress {
	g := Progress{
		Version: p.opts.Version, Pid: os.Getpid(), Keeper: p.keeper, Starts: int(p.state.Starts) + 1, Restored: p.restored(),
		Begun: p.state.Begun != 0, Filled: int(p.state.Filled), Waiting: len(p.waiting), Faults: int(p.state.Faults), Failed: p.failed,
	}
	for _, s := range p.all() {
		if s != nil {
			g.Spaces++
			g.Left += s.view.Left()
		}
	}
	return g
}

// untold says whether a client is to be told of a fault.
func (p *process) untold() bool {
	return len(p.clients) > 0 && slices.ContainsFunc(p.waiting, func(w waiting) bool { return !w.told })
}

// maxFaults is of how many faults a client is told at once.
const maxFaults = 128

// tell tells clients of who waits for what is absent.
func (p *process) tell() {
	for p.untold() {
		var a answer
		var of []*waiting
		for i := range p.waiting {
			if w := &p.waiting[i]; !w.told && len(of) < maxFaults {
				of = append(of, w)
				a.Faults = append(a.Faults, Fault{Space: w.space.name, Address: w.addr, Slot: w.slot})
			}
		}
		for _, fd := range slices.Clone(p.clients) {
			err := say(fd, a)
			if errors.Is(err, unix.EAGAIN) {
				return // it is told once it has read what it was told before
			}
			if err != nil {
				p.dismiss(fd)
			}
		}
		for _, w := range of {
			w.told = true
		}
	}
}

func say(fd int, a answer) error {
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	_, err = unix.Write(fd, text)
	return err
}
