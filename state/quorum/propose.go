package quorum

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state"
)

// Propose commits a command and returns the machine's result. A refusal is a result, not an error. Propose retries until ctx
// ends, also through other servers. It always uses the same ID, so the command is applied once.
//
// A command that needs a higher feature level than the mesh has is refused without entering the log, see [state.View.Gate].
//
// After an error the outcome is unknown: the command may have been applied, or may still be. Only an error that wraps
// ErrNotProposed guarantees that it never will be.
//
// On a plain node, the View includes the command when Propose returns, unless ctx has ended. On a server it may follow some tens
// of milliseconds later, see Sync and Await.
func (q *Quorum) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	data, err := state.Encode(newID(), c)
	if err == nil {
		err = checkProposable(c)
	}
	if err != nil {
		return state.Result{}, fmt.Errorf("proposing: %w", notProposed(err))
	}
	if r, err := q.gate(ctx, c); err != nil {
		return state.Result{}, fmt.Errorf("proposing %s: %w", c.Kind(), notProposed(err))
	} else if !r.OK {
		return r, nil
	}
	if q.cfg.BeforePropose != nil {
		done, err := q.cfg.BeforePropose(ctx, q, c)
		if err != nil {
			return state.Result{}, fmt.Errorf("proposing %s: %w", c.Kind(), notProposed(err))
		}
		defer done()
	}
	a, err := q.ask(ctx, request{Command: data})
	if err != nil {
		return state.Result{}, fmt.Errorf("proposing %s: %w", c.Kind(), err)
	}
	if q.raftNode.Load() == nil {
		_ = q.reached(ctx, a.Index) // the command is committed even if this node has not seen it yet
	}
	return *a.Result, nil
}

// Sync returns when this node's View includes everything that was committed before the call.
func (q *Quorum) Sync(ctx context.Context) error {
	a, err := q.ask(ctx, request{Barrier: true})
	if err == nil {
		err = q.reached(ctx, a.Index)
	}
	if err != nil {
		return fmt.Errorf("catching up with the quorum: %w", err)
	}
	return nil
}

var errNoServer = fmt.Errorf("no server is known: %w", ErrNotProposed)

func notProposed(why error) error { return fmt.Errorf("%w: %w", ErrNotProposed, why) }

func newID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails: crypto/rand ends the program first
	return fmt.Sprintf("p-%x", id)
}

// maxAttemptTimeout caps the timeout of an attempt, which doubles even when attempts fail at once.
const maxAttemptTimeout = time.Minute

// ask sends a request to the current leader, and retries until ctx ends.
func (q *Quorum) ask(ctx context.Context, r request) (answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(q.ctx, cancel)()
	if ctx.Err() != nil {
		return answer{}, notProposed(errors.Join(ctx.Err(), q.whyClosed()))
	}
	unknown := false
	var last error
	for timeout := q.cfg.timing.rpc; ; timeout = min(2*timeout, maxAttemptTimeout) {
		var a answer
		var err error
		if r.large() {
			a, err = q.upload(ctx, r, unknown)
		} else {
			a, err = q.attempt(ctx, r, timeout)
		}
		if err == nil {
			return a, nil
		}
		unknown = unknown || !errors.Is(err, ErrNotProposed)
		if last == nil || ctx.Err() == nil { // an earlier error says more than that of a cancelled attempt
			last = err
		}
		select {
		case <-time.After(q.cfg.timing.retry):
			continue
		case <-ctx.Done():
		}
		cause := errors.Join(ctx.Err(), q.whyClosed())
		if unknown {
			// Don't wrap the last error: it says nothing about the earlier attempts.
			return answer{}, fmt.Errorf("the outcome is unknown: %w: %s", cause, last.Error())
		}
		return answer{}, fmt.Errorf("%w: %w", cause, last)
	}
}

func (q *Quorum) whyClosed() error {
	if q.ctx.Err() != nil {
		return errClosed
	}
	return nil
}

// attempt tries each route to the leader once: locally, directly, and through each other server. All may hang if the known leader
// is partitioned, so it gives up after timeout without progress, or when this node learns of a new leader. Requests are
// idempotent, so asking twice is harmless.
func (q *Quorum) attempt(ctx context.Context, r request, timeout time.Duration) (answer, error) {
	routes := q.routes(r)
	if len(routes) == 0 {
		return answer{}, errNoServer
	}
	ctx, cancel := progress.WithTimeout(ctx, timeout)
	defer cancel()
	q.onNewLeader(ctx, cancel)
	a, ok, errs := hedge(ctx, &q.tasks, q.cfg.timing.hedge, routes, func(answer) {})
	if ok {
		return a, nil
	}
	why := errors.Join(errs...)
	switch {
	case why == nil:
		return answer{}, context.Cause(ctx)
	case ctx.Err() != nil:
		return answer{}, fmt.Errorf("%w: %s", context.Cause(ctx), why.Error())
	}
	for _, err := range errs {
		if !errors.Is(err, ErrNotProposed) {
			return answer{}, errors.New(why.Error()) // must not wrap ErrNotProposed, although some of the errors do
		}
	}
	return answer{}, why
}

// onNewLeader calls f when this node learns of a different leader, unless ctx ends first.
func (q *Quorum) onNewLeader(ctx context.Context, f func()) {
	known, changed := q.Leader(), q.Watch(ctx)
	q.tasks.spawn(func() {
		for {
			select {
			case <-changed:
				if leader := q.Leader(); leader != "" && leader != known {
					f()
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
}

// routes returns the routes to the leader, the most promising first.
func (q *Quorum) routes(r request) (routes []func(context.Context) (answer, error)) {
	if s := q.raftNode.Load(); s != nil && s.leads() {
		return append(routes, func(ctx context.Context) (answer, error) { return s.serve(ctx, r) })
	}
	st := q.Status()
	nodes := q.servers()
	if s := st.Follows; s != "" && s != st.Leader { // it would follow the leader if it could reach it
		nodes = append([]string{s}, slices.DeleteFunc(nodes, func(node string) bool { return node == s })...)
	}
	for _, node := range nodes {
		r := r
		r.Relay = node != st.Leader || r.large() // the leader may change before it has arrived
		routes = append(routes, func(ctx context.Context) (answer, error) { return q.forward(ctx, node, r) })
	}
	return routes
}

// serve executes a request on the leader.
func (s *raftNode) serve(ctx context.Context, r request) (answer, error) {
	switch {
	case r.Barrier:
		err := s.barrier(ctx)
		return answer{Index: s.machine.view().Index()}, err
	case r.Join != nil:
		return s.join(ctx, *r.Join)
	case r.Leave != "":
		return s.leave(ctx, r.Leave)
	case r.Lead != "":
		return answer{}, s.yield(ctx, r.Lead)
	case r.Renew != nil:
		g, err := s.leaseManager.grant(ctx, *r.Renew)
		return answer{Grant: g}, err
	}
	done, err := s.propose(ctx, r.Command)
	if err != nil {
		return answer{}, err
	}
	return answer{Result: &done.result, Index: done.index}, nil
}

// propose commits an encoded command on the leader, and waits for its result.
func (s *raftNode) propose(ctx context.Context, data []byte) (applied, error) {
	_, c, err := state.Decode(data)
	if err != nil {
		return applied{}, notProposed(err)
	}
	future, refusal, err := s.submit(ctx, c, data)
	if future == nil {
		return applied{refusal, s.machine.view().Index()}, err
	}
	if err := s.await(ctx, future); err != nil {
		return applied{}, err
	}
	return future.Response().(applied), nil
}
