package supervisor

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// servicesDelay lets distant nodes take a deleted pod out of their Services before it gets its stop signal.
const servicesDelay = time.Second

// removals removes the applied pods that are marked as deleting. Each has its own goroutine, because of its grace period.
type removals struct {
	owner   *ownership.Owner
	remove  func(context.Context, state.Pod) error
	running *sync.WaitGroup
	log     *slog.Logger
	failed  map[string]*task.Logger // by UID; a pod's lock guards its logger
}

// start begins a pod's removal, unless the pod is locked.
func (r *removals) start(ctx context.Context, v state.View, p state.Pod) {
	if _, ok := r.owner.Owns(p); !ok || !ownership.Applied(v, p) || !r.owner.TryLock(p.UID) {
		return
	}
	failed := r.failed[p.UID]
	if failed == nil {
		failed = new(task.LogOnce(r.log.With("pod", p.Name).Error, "removing a pod"))
		r.failed[p.UID] = failed
	}
	r.running.Go(func() {
		defer r.owner.Unlock(p.UID)
		if len(v.Objects(state.ObjectService)) == 0 || task.Sleep(ctx, servicesDelay) {
			failed.Note(ctx, r.remove(ctx, p))
		}
	})
}

// forgetRemoved drops the loggers of pods that no longer exist.
func (r *removals) forgetRemoved(v state.View) {
	maps.DeleteFunc(r.failed, func(uid string, _ *task.Logger) bool { _, exists := v.PodByUID(uid); return !exists })
}
