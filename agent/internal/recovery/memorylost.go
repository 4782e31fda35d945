package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
)

// FailMemoryLost ends a pod of this node for good whose pager was killed, and the keeper with it, before all of its memory was there: what was
// missing reads as zeros since. It stands still at once, and ends when no move has to do with it. One with a failover policy begins
// anew then, see admitLoss.
func (rc *Recovery) FailMemoryLost(ctx context.Context, uid string, why error, arriving func(uid string) bool) error {
	if err := rc.Driver.Freeze(ctx, uid); err != nil && !errors.Is(err, driver.ErrNotFound) {
		rc.Log.Error("stopping a pod that reads zeros", "uid", uid, "err", err)
	}
	for arriving(uid) || !rc.Owner.TryLock(uid) { // a move of it fails, too
		if !task.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	defer rc.Owner.Unlock(uid)
	for rc.State.Sync(ctx) != nil { // an agent that has just started may not know yet whose the pod is
		if !task.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
	if _, err := rc.Pagers.Find(ctx, uid); !errors.Is(err, fill.ErrLost) { // that copy was ended meanwhile: what runs now is another one
		return err
	}
	for _, s := range rc.State.View().Pods() {
		if _, ours := rc.Owner.Owns(s); ours && s.UID == uid {
			rc.Log.Error("a pod has failed", "pod", s.Name, "err", why)
			return rc.Teardown.Fail(ctx, s, fmt.Errorf("%w: %w", migrate.ErrBereft, why).Error())
		}
	}
	return nil
}
