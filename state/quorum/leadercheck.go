package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leaderCheck confirms that a server still led at some moment after a request arrived: a majority of voters report that they
// know no later term. A later leader needs the vote of one of them, and a voter enters the new term before it votes. So the
// request arrived before any other leader was elected.
//
// Raft's VerifyLeader is weaker: it counts responses that were already in flight, and servers without a vote.
//
// Concurrent requests share one round of calls, with no disk write. Rounds are rate-limited, so the cost doesn't grow with the
// number of nodes.
type leaderCheck struct {
	raftNode *raftNode
	every    time.Duration
	ask      func(ctx context.Context, node string, r request) (answer, error)

	mu      sync.Mutex
	next    *round // the round that new requests wait for, or nil
	running bool
}

// A round is one query of all voters, on behalf of the requests that arrived before it started.
type round struct {
	done chan struct{}
	term uint64 // the Raft term that the round confirmed
	err  error
}

// confirm returns the Raft term in which this server led at some moment during the call.
func (w *leaderCheck) confirm(ctx context.Context) (term uint64, err error) {
	w.mu.Lock()
	if w.next == nil {
		w.next = &round{done: make(chan struct{})}
	}
	r := w.next
	if !w.running {
		w.running = w.raftNode.tasks.spawn(w.run)
	}
	running := w.running
	w.mu.Unlock()
	if !running {
		return 0, errClosed
	}
	select {
	case <-r.done:
		return r.term, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run runs rounds for as long as requests are waiting.
func (w *leaderCheck) run() {
	pace := time.NewTicker(w.every)
	defer pace.Stop()
	for {
		w.mu.Lock()
		r := w.next
		w.next, w.running = nil, r != nil
		w.mu.Unlock()
		if r == nil {
			return
		}
		r.term, r.err = w.poll(w.raftNode.ctx)
		close(r.done)
		select {
		case <-pace.C:
		case <-w.raftNode.ctx.Done():
		}
	}
}

// poll queries all voters, and returns when a majority has confirmed.
func (w *leaderCheck) poll(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, w.raftNode.timing.rpc)
	defer cancel()
	term, voters := w.raftNode.raft.CurrentTerm(), w.raftNode.members().voters
	if !w.raftNode.leads() {
		return 0, notProposed(raft.ErrNotLeader)
	}
	answers := make(chan error, len(voters))
	for _, node := range voters {
		if node == w.raftNode.node {
			answers <- nil
			continue
		}
		if !w.raftNode.tasks.spawn(func() { answers <- w.confirmedBy(ctx, node, term) }) {
			return 0, errClosed
		}
	}
	var refusals []error
	for yes := 0; yes <= len(voters)/2; {
		select {
		case err := <-answers:
			if err == nil {
				yes++
			} else if refusals = append(refusals, err); len(refusals) >= len(voters)-len(voters)/2 {
				return 0, fmt.Errorf("the majority does not confirm that this server leads: %w", errors.Join(refusals...))
			}
		case <-ctx.Done():
			return 0, fmt.Errorf("the majority does not confirm that this server leads: %w", errors.Join(append(refusals, ctx.Err())...))
		}
	}
	if w.raftNode.raft.CurrentTerm() != term || !w.raftNode.leads() {
		return 0, notProposed(raft.ErrNotLeader)
	}
	return term, nil
}

func (w *leaderCheck) confirmedBy(ctx context.Context, node string, term uint64) error {
	a, err := w.ask(ctx, node, request{Confirm: true})
	if err == nil && a.Term != term {
		err = fmt.Errorf("%s is in term %d, not in %d", node, a.Term, term)
	}
	return err
}
