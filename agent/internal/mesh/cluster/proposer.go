package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/state"
)

// Proposer proposes changes to the committed state, and turns failures into errors for the user.
type Proposer struct {
	State State
	Log   *slog.Logger
}

// proposeTimeout is how long a user's request waits for a commit that makes no progress: enough for an election and several round trips.
const proposeTimeout = 15 * time.Second

// Propose proposes a command for a user's request, and waits for the result.
func (p *Proposer) Propose(ctx context.Context, what string, c state.Command) (state.Result, error) {
	ctx, cancel := progress.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	r, err := p.State.Propose(ctx, c)
	return r, noQuorum(ctx, what, err, ". It may still agree later: see drover pod ls")
}

// ProposeAndSync is Propose, but also waits until this node's view includes the command. A follower gets the result before
// that. A stale view would answer the user's next request, and the next holder of the pod's lock could undo the command, for
// example by starting a stopped container.
func (p *Proposer) ProposeAndSync(ctx context.Context, what string, c state.Command) (state.Result, error) {
	r, err := p.Propose(ctx, what, c)
	if err != nil || !r.OK {
		return r, err
	}
	if err := p.Sync(context.WithoutCancel(ctx), what); err != nil { // the command is committed anyway
		p.Log.Warn("this node's view lags behind a command that it has proposed", "err", err)
	}
	return r, nil
}

// Sync waits until this node's view is current. Call it before refusing a request because of the view.
func (p *Proposer) Sync(ctx context.Context, what string) error {
	ctx, cancel := progress.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return noQuorum(ctx, what, p.State.Sync(ctx), "")
}

// CatchUp is Sync after a change that another node has committed. It gives up after [CatchUpTimeout], because the change stands.
func (p *Proposer) CatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, CatchUpTimeout)
	defer cancel()
	_ = p.State.Sync(ctx) // status reports a node that is behind
}

// noQuorum converts a failed wait for the mesh to an API error. more is appended to the fix.
func noQuorum(ctx context.Context, what string, err error, more string) error {
	if errors.Is(err, context.DeadlineExceeded) || err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		err = fmt.Errorf("the mesh has not agreed within %s", proposeTimeout)
	}
	if err != nil {
		return api.Errorf(api.Unavailable, what, "%w", err).
			WithCure("it needs a majority of its servers: see drover status" + more)
	}
	return nil
}

// Commit is ProposeAndSync, but returns an error if the mesh refuses the command.
func (p *Proposer) Commit(ctx context.Context, what string, c state.Command) error {
	r, err := p.ProposeAndSync(ctx, what, c)
	if err != nil {
		return err
	}
	if !r.OK {
		return api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return nil
}

// Change proposes a command and returns when this node's view has it. Unlike Commit, it fails if the view lags.
func (p *Proposer) Change(ctx context.Context, what string, c state.Command) error {
	r, err := p.Propose(ctx, what, c)
	if err != nil {
		return err
	}
	if !r.OK {
		return api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	if err := p.State.Sync(ctx); err != nil {
		return api.Errorf(api.Unavailable, what, "the change was committed, but this node has not seen it yet: %w", err)
	}
	return nil
}

// View returns the state that the proposals change.
func (p *Proposer) View() state.View { return p.State.View() }

// Watch signals each change of that state, until ctx ends.
func (p *Proposer) Watch(ctx context.Context) <-chan struct{} { return p.State.Watch(ctx) }
