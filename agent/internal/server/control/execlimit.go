package control

import (
	"context"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// execLimited runs a command, and ends it before it has kept the pod's standby from being updated for too long.
func (h *Containers) execLimited(ctx context.Context, what string, p state.Pod, container string, x pod.Exec) (int, error) {
	limited, limit := ctx, staleness.MaxExec(p)
	if limit > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	code, err := h.Runtime.Exec(limited, p.UID, container, x)
	switch {
	case err == nil || ctx.Err() != nil:
		return code, err
	case limited.Err() != nil:
		return 0, api.Errorf(api.FailedPrecondition, what, "it was ended after %s, because the pod's standby is not updated while it runs", limit).
			WithCure("run it again, or allow more with the annotation " + staleness.MaxExecKey)
	}
	return 0, api.Errorf(api.FailedPrecondition, what, "%w", err)
}
