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

// maxClients limits the number of concurrent clients.
const maxClients = 128

// receive accepts a client connection.
func (p *process) receive() {
	fd, _, err := unix.Accept4(int(p.state.Control), unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
	if err != nil {
		return // the client has disconnected
	}
	if len(p.clients)+len(p.held) >= maxClients || p.watch(fd, func() { p.listen(fd) }) != nil {
		_ = unix.Close(fd)
	}
}

// listen handles a client's request. A client that waits or subscribes stays connected, and its next event is the disconnect.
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
		if err := p.handleRequest(r); err != nil {
			a.Error = err.Error()
		}
		a.Progress = p.progress()
		p.reply(fd, a)
	}
}

// reply sends the final response and closes the connection. A client that misses it retries.
func (p *process) reply(fd int, a answer) {
	_ = say(fd, a)
	p.dismiss(fd)
}

func (p *process) dismiss(fd int) {
	is := func(other int) bool { return other == fd }
	p.clients, p.held = without(p.clients, is), without(p.held, is)
	p.forget(fd)
}

func (p *process) handleRequest(r request) error {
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

// arrived queues newly arrived pages for filling, in forked processes too.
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
		Version: p.opts.Version, Pid: os.Getpid(), Keeper: p.watchdog, Starts: int(p.state.Starts) + 1, Restored: p.restored(),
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

// hasUnreported reports whether a fault has yet to be reported to subscribers.
func (p *process) hasUnreported() bool {
	return len(p.clients) > 0 && slices.ContainsFunc(p.waiting, func(w waiting) bool { return !w.told })
}

// maxFaults limits the faults in one message.
const maxFaults = 128

// reportFaults reports the faults whose content is missing to the subscribers.
func (p *process) reportFaults() {
	for p.hasUnreported() {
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
				return // retry once the client has read the earlier messages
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
