package mover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/moves/migration"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// cleanUpTimeout limits each wait for someone else's clean-up: the target's and the kubelet's. Both go on without this node.
	cleanUpTimeout = 30 * time.Second
	// retryInterval is the pause before failed clean-up is repeated.
	retryInterval = time.Second
)

// execute carries out a new request. ctx ends when it is cancelled.
func (mv *Mover) execute(ctx context.Context, r kube.Request, x *run) {
	p, release, err := mv.acquire(ctx, r)
	if err == nil {
		defer release()
		if o := mv.orderFor(p.Name); o != nil && o.migration == r.Migration.Name {
			r.Options = o.options
		}
		x.move, err = mv.depart(ctx, r, p)
	}
	if x.err = err; err != nil && ctx.Err() != nil {
		x.err = api.Errorf(api.Canceled, moving(r), "it was cancelled before anything had changed")
	}
	close(x.started)
	if release != nil {
		mv.conclude(ctx, r.ID, x.move)
	}
}

// depart checks a move, prepares the pod for it, and starts the pipeline.
func (mv *Mover) depart(ctx context.Context, r kube.Request, p state.Pod) (*migration.Move, error) {
	plan, result, err := mv.choose(ctx, r, p)
	if err == nil && len(result.Refusals) > 0 {
		err = refusedError(r, result)
	}
	rec := record{TargetNode: plan.Target}
	if err == nil {
		rec.Move = *plan.Kubernetes
		rec.Sandbox, err = mv.Driver.Sandbox(p.UID)
	}
	if err == nil {
		err = mv.records().put(rec)
	}
	if err != nil {
		if err := mv.untrackUnadopted(p); err != nil {
			mv.Log.Warn("could not forget a pod that stays", "pod", p.Name, "err", err)
		}
		return nil, err
	}
	if plan.Pod, err = mv.protect(ctx, r, rec.Move, p); err != nil {
		if _, explained := errors.AsType[*api.Error](err); !explained {
			err = api.Errorf(api.FailedPrecondition, moving(r), "%w", err)
		}
		return nil, cluster.Unchanged(err)
	}
	return mv.Moves.StartPlan(plan)
}

// protect keeps the kubelet away from a pod, and adopts it if this is its first move. It returns the pod's committed record.
func (mv *Mover) protect(ctx context.Context, r kube.Request, m kube.Move, p state.Pod) (state.Pod, error) {
	if err := mv.Cluster.Begin(ctx, m); err != nil {
		return p, err
	}
	if err := mv.Driver.Protect(m); err != nil {
		return p, err
	}
	if err := beginHooks(ctx, mv.Hooks, m, migrate.AsSource); err != nil || p.Epoch != 0 {
		return p, err
	}
	if _, err := mv.Router.Prepare(ctx, p, false); err != nil { // first, because other nodes route to it through the mesh from now on
		return p, wrap(err, "attaching the pod to the mesh")
	}
	err := mv.Proposer.Change(ctx, moving(r), state.AdoptPod{
		Name: p.Name, UID: p.UID, Manifest: p.Manifest, Containers: p.Containers, Addr: p.Addr, Node: p.Node, Created: p.Created, Kubernetes: *p.Kubernetes,
	})
	if err != nil {
		return p, err
	}
	v := mv.State.View()
	adopted, ok := v.PodByUID(p.UID)
	if !ok {
		return p, errors.New("the pod was removed from the mesh")
	}
	return adopted, mv.Router.Apply(ctx, mv.Node.Name, v)
}

// Recover registers the moves that an earlier agent has left. Call it after [migration.Manager.Recover], and call finish once this
// node has caught up with the mesh.
func (mv *Mover) Recover() (finish func()) {
	all, err := mv.records().all()
	if err != nil {
		mv.Log.Error("reading the records of earlier moves", "err", err)
	}
	caughtUp := make(chan struct{})
	for _, r := range all {
		move, _ := mv.Moves.Find(r.Move.ID)
		mv.tryLock(r.Move.UID)
		mv.mu.Lock()
		mv.start(r.Move.ID, func(ctx context.Context, x *run) {
			defer mv.unlock(r.Move.UID)
			x.move = move
			close(x.started)
			select {
			case <-caughtUp:
				mv.conclude(ctx, r.Move.ID, move)
			case <-mv.Tasks.Context().Done():
			}
		})
		mv.mu.Unlock()
	}
	return func() { close(caughtUp) }
}

// conclude waits for the pipeline, if there is one, and then cleans up until that succeeds or the agent stops. The end of ctx
// cancels the pipeline.
func (mv *Mover) conclude(ctx context.Context, id string, move *migration.Move) {
	if move != nil {
		mv.Moves.Wait(ctx, move)
	}
	failed := task.LogOnce(mv.Log.With("move", id).Warn, "could not clean up after a move; retrying")
	for lifetime := mv.Tasks.Context(); lifetime.Err() == nil; task.Sleep(lifetime, retryInterval) {
		err := mv.cleanUp(lifetime, id)
		if err == nil {
			return
		}
		failed.Note(lifetime, err)
	}
}

func (mv *Mover) cleanUp(ctx context.Context, id string) error {
	r, err := mv.records().get(id)
	if errors.Is(err, fs.ErrNotExist) { // the move changed nothing
		return nil
	} else if err != nil {
		return err
	}
	if r.Retired {
		err = mv.afterLeaving(ctx, r)
	} else {
		err = mv.afterStaying(ctx, r)
	}
	if err != nil {
		return err
	}
	return mv.records().remove(id)
}

// afterLeaving cleans up after a pod that runs on its target.
func (mv *Mover) afterLeaving(ctx context.Context, r record) error {
	mv.awaitTarget(ctx, r)
	if err := awaitSandboxEnd(ctx, r); err != nil {
		return err
	}
	return finishHooks(ctx, mv.Hooks, r.Move, migrate.AsSource, true)
}

// awaitSandboxEnd waits until the kubelet has stopped the source's sandbox. Until then it may send a probe or a hook to the pod's
// address.
func awaitSandboxEnd(ctx context.Context, r record) error {
	for deadline := time.Now().Add(cleanUpTimeout); time.Now().Before(deadline); {
		if _, err := os.Lstat(r.Sandbox); err != nil {
			break
		}
		if !task.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// afterStaying cleans up after a move that was undone. The pod runs here.
func (mv *Mover) afterStaying(ctx context.Context, r record) error {
	m := r.Move
	// The pipeline can't have undone a move whose journal is unreadable. The pod may then run on the target.
	if known, ok := mv.State.View().Migration(m.ID); ok && (known.Phase.Open() || known.Phase == state.Done) {
		return fmt.Errorf("the mesh has not undone the move: it is %s", known.Phase)
	}
	unprotect := func() error {
		return errors.Join(mv.Driver.Unprotect(m.UID), finishHooks(ctx, mv.Hooks, m, migrate.AsSource, false))
	}
	if !m.Replaces() { // the Pod object was never at risk, so there is no need to wait for the API server
		if err := unprotect(); err != nil {
			return err
		}
	}
	if err := mv.abort(ctx, r); err != nil {
		return err
	}
	if err := unprotect(); err != nil {
		return err
	}
	if err := mv.State.Sync(ctx); err != nil {
		return err
	}
	p, adopted := mv.State.View().PodByUID(m.UID)
	if !adopted {
		return mv.detach(ctx, m.UID)
	}
	return mv.reconcilePod(ctx, p)
}

// abort undoes the changes to this cluster. It gives the pod a new Pod object if the move has deleted its own. Once that has begun
// it comes first: the pod may be frozen, and must wait neither for the target nor for the API server.
func (mv *Mover) abort(ctx context.Context, r record) error {
	if !r.Recreating {
		mv.awaitTarget(ctx, r)
		deleted, err := mv.Cluster.Abort(ctx, r.Move)
		if err != nil || !deleted {
			return err
		}
		r.Recreating = true
		if err := mv.records().put(r); err != nil {
			return err
		}
	}
	if err := mv.Recreate(ctx, r.Move, mv.records().workDir(r.Move.ID)); err != nil {
		return wrap(err, "restoring the pod into a new Pod object")
	}
	if err := awaitSandboxEnd(ctx, r); err != nil {
		return err
	}
	_, err := mv.Cluster.Abort(ctx, r.Move) // it can undo the rest only now
	return err
}

// awaitTarget gives the target time to clean up, so that the user finds both clusters tidy when the move reports its end.
// A target that has the pod refuses exec and kill in it until then, so it is asked again after a lost connection. A pod that stays
// is not kept waiting for a target that may be down.
func (mv *Mover) awaitTarget(ctx context.Context, r record) {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	ask := func(ctx context.Context) error {
		return peer.Client{Node: r.TargetNode, Transport: mv.Transport}.AwaitEnd(ctx, r.Move.ID)
	}
	err := ask(ctx)
	if err != nil && r.Retired {
		err = task.Poll(ctx, retryInterval, ask)
	}
	if err != nil {
		mv.Log.Info("the target has not confirmed its clean-up; it continues by itself", "move", r.Move.ID, "target", r.TargetNode, "err", err)
	}
}
