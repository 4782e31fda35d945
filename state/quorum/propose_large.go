package quorum

import (
	"context"
	"errors"

	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state"
)

func (r request) large() bool { return len(r.Command) >= largeCommand }

// upload makes one attempt to propose a large command, which must cross a link only once. It takes one route at a time, and only when
// a barrier shows that a leader can commit. sent means that an earlier upload may have arrived.
func (q *Quorum) upload(ctx context.Context, r request, sent bool) (answer, error) {
	barrier, err := q.ask(ctx, request{Barrier: true})
	if err == nil && sent {
		err = q.reached(ctx, barrier.Index)
	}
	if err != nil {
		return answer{}, notProposed(err)
	}
	if result, applied := q.resultOf(r.Command); applied {
		return answer{Result: &result, Index: q.View().Index()}, nil
	}
	err = errNoServer
	for _, route := range q.routes(r) {
		moving, cancel := progress.WithTimeout(ctx, q.cfg.timing.largeTimeout())
		var a answer
		a, err = route(moving)
		if cancel(); !errors.Is(err, ErrNotProposed) {
			return a, err
		}
	}
	return answer{}, err
}

func (q *Quorum) resultOf(command []byte) (state.Result, bool) {
	if f := q.follower.Load(); f != nil {
		return f.machine.resultOf(command)
	}
	if s := q.raftNode.Load(); s != nil {
		return s.machine.resultOf(command)
	}
	return state.Result{}, false
}
