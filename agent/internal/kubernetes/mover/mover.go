package mover

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// busyTimeout is how long a request waits for the clean-up of the pod's previous move.
	busyTimeout = 30 * time.Second
	// pollInterval is how often conditions without a signal are checked.
	pollInterval = 100 * time.Millisecond
)

// Mover moves the kubelet's pods away from this node. It implements [kube.Mesh].
type Mover struct {
	Node      *node.Node
	Self      kube.Place
	Driver    podDriver
	Cluster   kube.Source
	Hooks     []Hook
	State     cluster.State
	Proposer  *cluster.Proposer
	Readiness func() cluster.Readiness
	Moves     *migration.Manager
	Events    *events.Log
	Pagers    *paging.Pagers
	Router    router
	Transport *transport.Transport
	Tasks     *task.Group
	// Recreate puts a pod that has resumed here into a new Pod object, after an aborted move has deleted its own. It is repeated
	// until it succeeds, and may be called again after that. It keeps its progress in dir.
	Recreate func(ctx context.Context, m kube.Move, dir string) error
	// Arriving reports whether a move to this node still has work to do for the pod.
	Arriving func(uid string) bool
	// Survey returns the state with the movable pods of all clusters.
	Survey   func(context.Context) (state.View, error)
	Measurer *cluster.Measurer
	Log      *slog.Logger

	mu      sync.Mutex
	runs    map[string]*run   // by the move's ID
	busy    map[string]bool   // by the pod's UID in the mesh
	ordered map[string]*order // by the pod's name in the mesh

	inUse     cluster.Memo[[]netip.Addr]
	addresses sync.Mutex   // guards reserved
	reserved  []netip.Addr // as last written for the CNI plugin
}

var _ kube.Mesh = (*Mover)(nil)

// run is a move from its request to the end of its clean-up.
type run struct {
	cancel  context.CancelFunc
	started chan struct{} // closed when move or err is set
	move    *migration.Move
	err     error // why the pipeline never started
	done    chan struct{}
}

func (mv *Mover) records() records { return records(mv.Node.StatePath(node.KubernetesMovesDir)) }

// View implements [kube.Mesh].
func (mv *Mover) View() state.View { return mv.State.View() }

// Watch implements [kube.Mesh].
func (mv *Mover) Watch(ctx context.Context) <-chan struct{} { return mv.State.Watch(ctx) }

// MeshPod implements [kube.Mesh].
func (mv *Mover) MeshPod(pod types.UID) (state.Pod, bool) {
	uid, ok := mv.Driver.UIDOf(pod)
	if !ok {
		return state.Pod{}, false
	}
	p, ok := mv.State.View().PodByUID(uid)
	return p, ok && p.Kubernetes != nil
}

// SetReady implements [kube.Mesh].
func (mv *Mover) SetReady(ctx context.Context, pod types.UID, ready bool) error {
	p, ok := mv.MeshPod(pod)
	if !ok || p.Node != mv.Node.Name || p.Kubernetes.Unready != ready {
		return nil
	}
	if mv.Arriving(p.UID) { // the move is about to describe the pod too
		return api.Errorf(api.Unavailable, "recording the readiness of "+p.Name, "it is still arriving")
	}
	described := *p.Kubernetes
	described.Unready = !ready
	return mv.Proposer.Commit(ctx, "recording the readiness of "+p.Name, state.DescribePod{UID: p.UID, Epoch: p.Epoch, Kubernetes: described})
}

// Move implements [kube.Mesh].
func (mv *Mover) Move(ctx context.Context, r kube.Request, progress api.Progress) (api.Report, error) {
	if err := mv.Proposer.Sync(ctx, moving(r)); err != nil && mv.find(r.ID) == nil {
		return api.Report{}, err
	}
	x := mv.begin(r)
	if x == nil {
		return mv.result(r)
	}
	if err := await(ctx, r, x.started); err != nil {
		return api.Report{}, err
	}
	report, err := api.Report{}, x.err
	if x.move != nil {
		report, err = mv.Moves.Follow(context.WithoutCancel(ctx), x.move, progress)
	}
	if err := await(ctx, r, x.done); err != nil {
		return api.Report{}, err
	}
	if mv.Tasks.Context().Err() != nil {
		return api.Report{}, stopping(r)
	}
	if x.err == nil && (x.move == nil || x.move.Recovered()) { // an earlier agent began it
		return mv.result(r)
	}
	return report, err
}

func await(ctx context.Context, r kube.Request, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return stopping(r)
	}
}

func stopping(r kube.Request) error {
	return api.Errorf(api.Unavailable, moving(r), "the agent is stopping: %w", context.Canceled).WithCure("when it starts again, it undoes or continues the move")
}

func (mv *Mover) find(id string) *run {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return mv.runs[id]
}

// begin returns the run of a request, and starts it if it is new. It returns nil if the move is over, or can't begin.
func (mv *Mover) begin(r kube.Request) *run {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	if x := mv.runs[r.ID]; x != nil {
		return x
	}
	if _, over := mv.State.View().Migration(r.ID); over || r.Pod == nil {
		return nil
	}
	return mv.start(r.ID, func(ctx context.Context, x *run) { mv.execute(ctx, r, x) })
}

// start registers a run and does its work in the background. The context ends when the run is cancelled. The caller holds mu.
func (mv *Mover) start(id string, work func(context.Context, *run)) *run {
	ctx, cancel := context.WithCancel(mv.Tasks.Context())
	x := &run{cancel: cancel, started: make(chan struct{}), done: make(chan struct{})}
	if mv.runs == nil {
		mv.runs = map[string]*run{}
	}
	mv.runs[id] = x
	mv.Tasks.Go(func(context.Context) {
		defer close(x.done)
		defer cancel()
		work(ctx, x)
		mv.mu.Lock()
		defer mv.mu.Unlock()
		delete(mv.runs, id)
	})
	return x
}

// result returns the outcome of a move that is over, from the mesh's record of it.
func (mv *Mover) result(r kube.Request) (api.Report, error) {
	m, ok := mv.State.View().Migration(r.ID)
	switch {
	case !ok:
		return api.Report{}, api.Errorf(api.NotFound, moving(r), "the mesh has no record of the move, so it never began").WithCure("nothing was changed; try again")
	case m.Phase != state.Done:
		return api.Report{}, api.Errorf(api.Aborted, moving(r), "it was undone: %s", m.Reason).WithCure("the pod stays on " + mv.Self.Node)
	}
	if report := mv.Events.Report(r.ID); report != nil {
		return *report, nil
	}
	return api.Report{ID: m.ID, Pod: m.Pod, From: m.Source, To: m.Target, Warnings: api.Warnings(m.Warnings)}, nil
}

// Cancel implements [kube.Mesh].
func (mv *Mover) Cancel(id string) {
	if x := mv.find(id); x != nil {
		x.cancel()
	}
}

// acquire looks up a request's pod, and keeps other requests and the reconciler away from it until release is called.
func (mv *Mover) acquire(ctx context.Context, r kube.Request) (p state.Pod, release func(), err error) {
	for deadline := time.Now().Add(busyTimeout); ; {
		if err := mv.Proposer.Sync(ctx, moving(r)); err != nil {
			return p, nil, err
		}
		if p, err = mv.lookUp(r); err != nil {
			return p, nil, err
		}
		switch {
		case p.Migration != "" || p.Node != mv.Node.Name || time.Now().After(deadline):
			return p, nil, api.Errorf(api.FailedPrecondition, moving(r), "it is being moved already").WithCure("see kubectl drover status")
		case !mv.Arriving(p.UID) && mv.tryLock(p.UID):
			if now, err := mv.lookUp(r); err == nil && now.UID == p.UID && now.Epoch == p.Epoch {
				return now, func() { mv.unlock(p.UID) }, nil
			}
			mv.unlock(p.UID)
		}
		if !task.Sleep(ctx, pollInterval) {
			return p, nil, errors.Join(api.Errorf(api.Canceled, moving(r), "it was cancelled before anything had changed"), ctx.Err())
		}
	}
}

func (mv *Mover) tryLock(uid string) bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	if mv.busy[uid] {
		return false
	}
	if mv.busy == nil {
		mv.busy = map[string]bool{}
	}
	mv.busy[uid] = true
	return true
}

func (mv *Mover) unlock(uid string) {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	delete(mv.busy, uid)
}

// Busy reports whether a move of the pod away from this node has not been cleaned up yet.
func (mv *Mover) Busy(uid string) bool {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return mv.busy[uid]
}
