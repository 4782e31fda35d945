package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/internal/task"
)

// FailMemoryLost stops a pod whose pager and watchdog both died before all of its memory had arrived. Its missing pages would
// read as zeros. The pod is frozen at once, and killed when no move involves it any more. A pod with a failover policy then
// restarts; see reportLoss.
func (rc *Recovery) FailMemoryLost(ctx context.Context, uid string, why error, arriving func(uid string) bool) error {
	if err := rc.Driver.Freeze(ctx, uid); err != nil && !errors.Is(err, driver.ErrNotFound) {
		rc.Log.Error("freezing a pod that has lost memory", "uid", uid, "err", err)
	}
	for arriving(uid) || !rc.Owner.TryLockFor(ownership.Maintenance, uid) { // its move fails too
		if !task.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	defer rc.Owner.Unlock(uid)
	for rc.State.Sync(ctx) != nil { // an agent that has just started may not know the pod's owner yet
		if !task.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	if _, err := rc.Pagers.Find(ctx, uid); !errors.Is(err, fill.ErrLost) { // that copy was removed meanwhile; any copy here now is another one
		return err
	}
	for _, pod := range rc.State.View().PodsAt(rc.Node.Name) {
		if _, ours := rc.Owner.Owns(pod); ours && pod.UID == uid {
			rc.Log.Error("a pod has failed", "pod", pod.Name, "err", why)
			return rc.Teardown.Fail(ctx, pod, fmt.Errorf("%w: %w", migrate.ErrBereft, why).Error())
		}
	}
	return nil
}
