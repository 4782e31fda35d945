package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Proposer proposes changes of the committed state, and reports failures in words for the user.
type Proposer struct {
	State State
	Log   *slog.Logger
}

// proposeTimeout is how long a person waits for the mesh to agree to something: an election, and some round trips.
const proposeTimeout = 15 * time.Second

// Propose proposes what a person wants and waits for.
func (p *Proposer) Propose(ctx context.Context, what string, c state.Command) (state.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	r, err := p.State.Propose(ctx, c)
	return r, noQuorum(what, err, ". It may still agree later: see drover pod ls")
}

// ProposeAndSync is ask that returns when this node's view has the command. A server gets its answer earlier. The person's next question
// would be answered by that view, and the next one to claim the pod would undo the command: start a container that was stopped.
func (p *Proposer) ProposeAndSync(ctx context.Context, what string, c state.Command) (state.Result, error) {
	r, err := p.Propose(ctx, what, c)
	if err != nil || !r.OK {
		return r, err
	}
	if err := p.Sync(context.WithoutCancel(ctx), what); err != nil { // it is agreed all the same
		p.Log.Warn("this node is late to hear what it has asked for", "err", err)
	}
	return r, nil
}

// Sync returns when this node knows all that was agreed before, for a refusal that must not rest on old news.
func (p *Proposer) Sync(ctx context.Context, what string) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return noQuorum(what, p.State.Sync(ctx), "")
}

// noQuorum is for a person who has waited for the mesh.
func noQuorum(what string, err error, more string) error {
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the mesh has not agreed within %s", proposeTimeout)
	}
	if err != nil {
		return api.Errorf(api.Unavailable, what, "%w", err).
			WithCure("it needs a majority of its servers: see drover status" + more)
	}
	return nil
}

// Commit proposes what a person wants; that the mesh refuses it is an error.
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
		return api.Errorf(api.Unavailable, what, "it was agreed, but this node has not heard of it: %w", err)
	}
	return nil
}
