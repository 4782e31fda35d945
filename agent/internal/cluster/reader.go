package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// CatchUpTimeout is how long an answer waits for a node that has just started to catch up with the mesh. Without a
// majority it never does; then what it remembers is better than nothing.
const CatchUpTimeout = 3 * time.Second

// Reader tells whether this node has heard all that was committed before it started: until then the committed state that
// it sees is that of some earlier time.
type Reader struct {
	state    State
	once     sync.Once
	caughtUp chan struct{}
}

// NewReader returns a reader that has not caught up yet.
func NewReader(s State) *Reader { return &Reader{state: s, caughtUp: make(chan struct{})} }

// CaughtUp is closed by SetCaughtUp.
func (r *Reader) CaughtUp() <-chan struct{} { return r.caughtUp }

// SetCaughtUp says that it has.
func (r *Reader) SetCaughtUp() { r.once.Do(func() { close(r.caughtUp) }) }

// wait returns when it has, or after catchUpPatience, or when ctx ends.
func (r *Reader) wait(ctx context.Context) {
	patience := time.NewTimer(CatchUpTimeout)
	defer patience.Stop()
	select {
	case <-r.caughtUp:
	case <-ctx.Done():
	case <-patience.C:
	}
}

// View is the committed state for an answer; what says to what. A node that has heard nothing yet must not say that there
// is nothing.
func (r *Reader) View(ctx context.Context, what string) (state.View, error) {
	r.wait(ctx)
	v := r.state.View()
	if v.Index() == 0 {
		return v, api.Errorf(api.Unavailable, what, "this node has just started, and has not heard of the mesh yet").
			WithCure("try again in some seconds; if that lasts, see drover status")
	}
	return v, nil
}

// ViewWithNode is the committed state, if that node is in it.
func (r *Reader) ViewWithNode(ctx context.Context, what, node string) (state.View, error) {
	v, err := r.View(ctx, what)
	if err != nil {
		return v, err
	}
	if _, ok := v.Node(node); !ok {
		return v, api.Errorf(api.NotFound, what, "there is no node %s", node).WithCure("see drover node ls")
	}
	return v, nil
}

func (r *Reader) Pod(ctx context.Context, name string) (state.Pod, error) {
	what := "looking for pod " + name
	v, err := r.View(ctx, what)
	if err != nil {
		return state.Pod{}, err
	}
	p, ok := v.Pod(name)
	if !ok {
		return p, api.Errorf(api.NotFound, what, "the mesh has no such pod").WithCure("see drover pod ls")
	}
	return p, nil
}
