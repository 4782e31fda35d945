package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Sleeper is what the supervisor needs to know of sleeping pods. WakeToStop and Discard take a locked pod, and ignore one that is awake.
type Sleeper interface {
	Has(uid string) bool
	Wake(ctx context.Context, p state.Pod, why string) (release func(), err error)
	WakeToStop(ctx context.Context, p state.Pod) error
	Discard(ctx context.Context, p state.Pod) error
}

// Supervisor runs the pods of the host driver: it creates, restarts, stops and removes them.
type Supervisor struct {
	Node     *node.Node
	Runtime  *pod.Runtime
	State    cluster.State
	Fence    *fencing.Enforcer
	Images   *images.Fetcher
	Owner    *ownership.Owner
	Proposer *cluster.Proposer
	Router   *routing.Router
	Secrets  podconfig.Secrets
	Stored   *offline.Records
	Teardown *teardown.Teardown
	Driver   *host.Driver
	Events   *events.Log
	Changed  *task.Signal // wakes Run
	Log      *slog.Logger
	Sleep    Sleeper
	// MemoryLost reports whether a pod's pager has failed.
	MemoryLost func(ctx context.Context, uid string) bool

	inputsChecks atomic.Pointer[map[string]inputsCheck] // by UID
	awaited      sync.Map                               // the UIDs of reserveStart
	allowances   sync.Map                               // of allowExcess, by UID
	volumes      task.Locks                             // held while a pod prepares a volume, which may mean replacing its directory by an image
}

var _ driver.Supervisor = (*Supervisor)(nil)

// Create creates a pod on this node and waits for its init containers. If that fails, the pod is removed again.
func (su *Supervisor) Create(ctx context.Context, m *pod.Manifest) (state.Pod, error) {
	c, err := su.prepare(ctx, m)
	if err != nil {
		return state.Pod{}, err
	}
	defer su.reserveStart(c.UID)()
	p, err := su.commitAndStart(ctx, c, su.Start)
	if err != nil {
		return p, err
	}
	what := "running pod " + p.Name
	if err = su.awaitStart(ctx, what, p); err == nil || !su.runnable(p) || !su.Owner.Lock(p.UID) {
		return p, err
	}
	defer su.Owner.Unlock(p.UID)
	if !su.runnable(p) {
		return p, err
	}
	return state.Pod{}, errors.Join(fmt.Errorf("%s: %w", what, err), su.discard(ctx, p))
}

// discard removes a locked pod that could not start. A pod that is unlocked while the view still has it would count as lost.
func (su *Supervisor) discard(ctx context.Context, p state.Pod) error {
	ctx = context.WithoutCancel(ctx)
	if err := su.Teardown.Delete(ctx, p); err != nil {
		return err
	}
	su.Proposer.CatchUp(ctx)
	return nil
}

// prepare fetches a pod's images, and returns the command that creates it on this node.
func (su *Supervisor) prepare(ctx context.Context, m *pod.Manifest) (state.CreatePod, error) {
	what := "running pod " + m.Name()
	containers, err := su.containers(ctx, m)
	if err != nil {
		return state.CreatePod{}, err
	}
	manifest, err := json.Marshal(m)
	if err != nil {
		return state.CreatePod{}, err
	}
	if m.Failover() != state.FailoverNone {
		if err := su.Fence.Supported(); err != nil {
			return state.CreatePod{}, api.Errorf(api.FailedPrecondition, what, "%s can't fence pods with a failover policy: %w", su.Node.Name, err).
				WithCure("run drover doctor there, choose another node with --node, or remove the annotation drover.dev/failover")
		}
	}
	return state.CreatePod{
		Name: m.Name(), UID: node.NewID(), Manifest: manifest, Containers: containers, Needs: m.Needs(), Failover: m.Failover(),
		Standby: m.Standby(), Family: m.IPFamily(), Node: su.Node.Name, Created: time.Now(),
	}, nil
}

// commitAndStart removes the pod again if start fails.
func (su *Supervisor) commitAndStart(ctx context.Context, c state.CreatePod, start func(context.Context, state.Pod) error) (state.Pod, error) {
	what := "running pod " + c.Name
	if err := su.checkVolumes(c.UID, c.Needs.Volumes); err != nil {
		return state.Pod{}, api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("try again when that pod runs")
	}
	su.Owner.TryLockFor(ownership.Starting, c.UID)
	defer su.Owner.Unlock(c.UID)
	r, err := su.Proposer.ProposeAndSync(ctx, what, c)
	if err != nil {
		return state.Pod{}, err
	}
	if !r.OK {
		code := api.FailedPrecondition
		if r.Pod != nil {
			code = api.AlreadyExists
		}
		return state.Pod{}, api.Errorf(code, what, "%s", r.Reason).WithCure(r.Cure)
	}
	if err := start(ctx, *r.Pod); err != nil {
		return state.Pod{}, errors.Join(fmt.Errorf("%s: %w", what, err), su.discard(ctx, *r.Pod))
	}
	return *r.Pod, nil
}

// containers ensures that the images of a pod's containers are on this node, and returns the containers' records.
func (su *Supervisor) containers(ctx context.Context, m *pod.Manifest) ([]state.Container, error) {
	manifest, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	var all []state.Container
	for _, c := range m.Containers() {
		image, err := su.Images.EnsureFor(ctx, manifest, c.Image, c.PullPolicy)
		if err != nil {
			return nil, err
		}
		all = append(all, state.Container{Name: c.Name, Init: c.Init, Image: c.Image, Layers: image.Layers, Config: image.Config})
	}
	return all, nil
}

// Unfit says, by architecture, why nodes can't get the images of a new pod.
func (su *Supervisor) Unfit(ctx context.Context, v state.View, m *pod.Manifest) map[string]string {
	manifest, err := json.Marshal(m)
	if err != nil { // the chosen node reports it
		return nil
	}
	var wanted []images.Wanted
	for _, c := range m.Containers() {
		wanted = append(wanted, images.Wanted{Image: c.Image, PullPolicy: c.PullPolicy})
	}
	return su.Images.Unfit(ctx, v, manifest, wanted)
}

// Remove stops a pod of this node and removes it.
func (su *Supervisor) Remove(ctx context.Context, p state.Pod) error {
	what := "removing pod " + p.Name
	p, err := su.Owner.LockOwned(what, p)
	if err != nil {
		return err
	}
	defer su.Owner.Unlock(p.UID)
	p.Deleting = true
	if err := su.Sleep.WakeToStop(ctx, p); err != nil {
		return err
	}
	if err := su.Proposer.Commit(ctx, what, state.MarkDeleting{Name: p.Name, UID: p.UID}); err != nil {
		return err
	}
	return su.stopAndDelete(ctx, p)
}

// stopAndDelete ends a locked pod that is marked as deleting, within its grace period.
func (su *Supervisor) stopAndDelete(ctx context.Context, p state.Pod) error {
	if err := su.Sleep.WakeToStop(ctx, p); err != nil {
		return err
	}
	if err := su.Sleep.Discard(ctx, p); err != nil {
		return err
	}
	su.releaseOutput(p)
	if err := su.Runtime.Stop(ctx, p.UID, -1); err != nil && !errors.Is(err, pod.ErrNotFound) {
		return err
	}
	return su.Teardown.Delete(context.WithoutCancel(ctx), p)
}
