package agent

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/state"
)

const (
	// vforkTries bounds how often a pod is let run for vforkTime, which is enough for a child to come to its exec.
	vforkTries = 100
	vforkTime  = time.Millisecond
)

// freezeBetweenVforks freezes a pod at a moment at which none of its processes waits for the child of a vfork, as shells and posix_spawn do
// whenever they start a program. CRIU would stop the child, and wait for the parent until its time is up. If no such moment is found, the pod
// is frozen all the same, and the dump fails.
func (h *host) freezeBetweenVforks(ctx context.Context, p state.Pod) error {
	for range vforkTries {
		if err := h.runtime.Freeze(ctx, p.UID); err != nil {
			return err
		}
		waits := false
		err := h.eachProcess(p, func(_ string, pid int) error {
			waits = waits || memory.Vforked(pid)
			return nil
		})
		if err != nil || !waits {
			return err
		}
		if err := h.runtime.Thaw(ctx, p.UID); err != nil {
			return err
		}
		select {
		case <-time.After(vforkTime):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return h.runtime.Freeze(ctx, p.UID)
}
