package migrate

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// A driver carries out the actions of a state machine from package decide, and feeds the results back to it. It makes
// no decisions. Only the goroutine of run touches the machine.
type driver struct {
	Config
	plan    Plan
	role    Role
	machine machine
	handler handler
	journal *Journal // nil until the first Record

	recorder ArrivalRecorder // does nothing at the source

	work           context.Context //nolint:containedctx // from run, for the jobs that it starts
	steps          context.Context //nolint:containedctx // for the steps; what a step opens may live until they are stopped
	stop           context.CancelFunc
	inbox          chan event
	over           chan struct{} // closed when nothing reads the inbox any more
	jobs           sync.WaitGroup
	pending        int                    // jobs whose result the machine has not seen yet
	timers         map[decide.Timer]timer // pending timers
	set            uint64                 // how many timers have been set
	errs           map[string]error       // errors by their text, which is all that the machine keeps
	cancelProposal context.CancelFunc     // cancels the previous proposal
	seen           decide.Seen
	leaseState     leaseState
	end            *decide.Finish
}

// machine is decide.Source or decide.Target.
type machine interface {
	Handle(decide.Input) []decide.Action
}

// handler is the part of a driver that differs between source and target. Each context ends with the agent.
type handler interface {
	// decided is called before each action is carried out. It must not block.
	decided(decide.Action)
	// recorded is called after a step is recorded and before it runs.
	recorded(context.Context, decide.Step)
	// do runs a step.
	do(context.Context, decide.Step) error
	// proposing is called before a command is proposed.
	proposing(context.Context, state.Command)
	// handled is called after the machine has handled an input. It must not block.
	handled(decide.Input)
	// fired returns the input for a timer that has expired.
	fired(decide.Timer) decide.Input
}

// maxErrors limits how many errors a driver remembers.
const maxErrors = 64

// event is an input for the machine, with the error behind it.
type event struct {
	in  decide.Input
	err error
	job bool   // it is the result of a job
	of  uint64 // with Fired: the timer's number

	mode Mode // with Chosen

	ahead decide.Step // not an input: a step that will be recorded soon
}

// timer is a pending timer.
type timer struct {
	*time.Timer
	number uint64
}

func newDriver(c Config, p Plan, role Role, m machine, h handler) *driver {
	return &driver{
		Config: c, plan: p, role: role, machine: m, handler: h, inbox: make(chan event), over: make(chan struct{}),
		timers: map[decide.Timer]timer{}, errs: map[string]error{}, leaseState: newLeaseState(), cancelProposal: func() {}, recorder: unrecorded{},
	}
}

// run drives the machine until it finishes. It returns an error if work ends first, or if lifetime has ended and
// nothing is in progress; the next agent then continues from the journal. Nothing that run started is still running
// when it returns.
func (d *driver) run(lifetime, work context.Context) (*decide.Finish, error) {
	work, cancel := context.WithCancel(work)
	d.work = work
	d.steps, d.stop = context.WithCancel(work)
	defer d.jobs.Wait()
	defer close(d.over)
	defer d.stopTimers()
	defer cancel()
	defer func() { d.stop(); d.cancelProposal() }()
	changes, leases, ending := d.Ledger.Watch(work), d.watchLease(work), lifetime.Done()
	d.feed(event{in: decide.Begin{}})
	d.observeLease()
	d.observeView()
	for d.end == nil {
		if work.Err() != nil { // any failure from now on is caused by the cancellation
			return nil, work.Err()
		}
		if lifetime.Err() != nil && d.idle() {
			return nil, lifetime.Err()
		}
		select {
		case e := <-d.inbox:
			switch {
			case work.Err() != nil:
			case e.ahead != "":
				d.recordAhead(e.ahead)
			default:
				d.handle(e)
			}
		case <-changes:
			d.observeView()
		case <-leases:
			d.observeLease()
		case <-d.leaseState.over.C:
			d.observeLease()
		case <-ending:
			ending = nil
		case <-work.Done():
		}
	}
	return d.end, nil
}

// idle reports whether nothing is running or waiting for a retry.
func (d *driver) idle() bool {
	_, asking := d.timers[decide.AskAgain]
	_, trying := d.timers[decide.TryAgain]
	return d.pending == 0 && !asking && !trying
}

func (d *driver) stopTimers() {
	d.leaseState.over.Stop()
	for _, t := range d.timers {
		t.Stop()
	}
}

// post sends an event to the machine, unless it has finished.
func (d *driver) post(e event) {
	select {
	case d.inbox <- e:
	case <-d.over:
	}
}

// observeView passes this node's view of the move to the machine, if it has changed.
func (d *driver) observeView() {
	var now decide.Seen
	v := d.Ledger.View()
	if m, ok := v.Migration(d.plan.ID); ok {
		now.Migration = &m
	}
	if p, ok := v.Pod(d.plan.Pod.Name); ok && p.UID == d.plan.Pod.UID {
		now.Pod = &p
	}
	if !sameView(now, d.seen) {
		d.seen = now
		d.handle(event{in: now})
	}
}

// sameView compares the fields that a machine uses.
func sameView(a, b decide.Seen) bool {
	if (a.Migration == nil) != (b.Migration == nil) || (a.Pod == nil) != (b.Pod == nil) {
		return false
	}
	return (a.Migration == nil || *a.Migration == *b.Migration) &&
		(a.Pod == nil || a.Pod.Node == b.Pod.Node && a.Pod.Epoch == b.Pod.Epoch && a.Pod.Migration == b.Pod.Migration)
}

// handle passes an input to the machine, after any change of the lease.
func (d *driver) handle(e event) {
	d.observeLease()
	d.feed(e)
}

// feed passes an input to the machine, followed by the immediate results of its actions.
func (d *driver) feed(e event) {
	for queue := []event{e}; len(queue) > 0; queue = queue[1:] {
		e := queue[0]
		if e.job {
			d.pending--
		}
		if e.err != nil {
			if len(d.errs) == maxErrors { // with repeated failures, only the recent errors are needed
				clear(d.errs)
			}
			d.errs[e.err.Error()] = e.err
		}
		in := e.in
		if _, ok := in.(decide.Chosen); ok {
			d.plan.Mode = e.mode
		}
		if f, ok := in.(decide.Fired); ok {
			if d.timers[f.Timer].number != e.of { // the timer was reset just as it fired
				continue
			}
			delete(d.timers, f.Timer)
			in = d.handler.fired(f.Timer)
		}
		for _, a := range d.machine.Handle(in) {
			if next, ok := d.carryOut(a); ok {
				queue = append(queue, next)
			}
		}
		d.handler.handled(in)
	}
}

// failure returns the error that has this text.
func (d *driver) failure(why string) error {
	if err, ok := d.errs[why]; ok {
		return err
	}
	return errors.New(why)
}
