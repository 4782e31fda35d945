package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// CatchUpTimeout is how long a request waits for a newly started node to catch up with the mesh. Without a majority it never
// catches up, and its old state is better than no response.
const CatchUpTimeout = 3 * time.Second

// Reader reads the committed state for API requests. It first waits until the node has caught up with everything committed
// before its start, because the view is outdated until then.
type Reader struct {
	state    State
	once     sync.Once
	caughtUp chan struct{}
	offline  chan struct{}
}

// NewReader returns a reader that has not caught up yet.
func NewReader(s State) *Reader {
	return &Reader{state: s, caughtUp: make(chan struct{}), offline: make(chan struct{})}
}

// CaughtUp is closed by SetCaughtUp.
func (r *Reader) CaughtUp() <-chan struct{} { return r.caughtUp }

// SetCaughtUp records that the node has caught up.
func (r *Reader) SetCaughtUp() { r.once.Do(func() { close(r.caughtUp) }) }

// SetOffline ends all waiting, because the node works from its saved state. Call it at most once.
func (r *Reader) SetOffline() { close(r.offline) }

type waitedKey struct{}

// Wait returns when the node has caught up, after CatchUpTimeout, or when ctx ends. Reads with the returned context do not wait
// again.
func (r *Reader) Wait(ctx context.Context) context.Context {
	if ctx.Value(waitedKey{}) != nil {
		return ctx
	}
	timeout := time.NewTimer(CatchUpTimeout)
	defer timeout.Stop()
	select {
	case <-r.caughtUp:
	case <-r.offline:
	case <-ctx.Done():
	case <-timeout.C:
	}
	return context.WithValue(ctx, waitedKey{}, true)
}

// View returns the committed state; what describes the request in errors. It fails if the node has no state yet, so that the
// node does not report an empty mesh.
func (r *Reader) View(ctx context.Context, what string) (state.View, error) {
	r.Wait(ctx)
	v := r.state.View()
	if v.Index() == 0 {
		return v, api.Errorf(api.Unavailable, what, "this node has just started, and has not heard of the mesh yet").
			WithCure("try again in a few seconds; if the error persists, see drover status")
	}
	return v, nil
}

// ViewWithNode is View, but fails if the mesh has no such node.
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

// Pod returns the pod with that name.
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

// HostPod is Pod for a request that only an agent's own pods support. instead says what to do with a kubelet's pod.
func (r *Reader) HostPod(ctx context.Context, name, what, instead string) (state.Pod, error) {
	p, err := r.Pod(ctx, name)
	if err == nil && p.Kubernetes != nil {
		err = api.Errorf(api.FailedPrecondition, what, "%s is a Kubernetes pod", name).WithCure(instead)
	}
	return p, err
}
