package supervisor

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// renewRoot discards the files of a container that is about to restart after its own exit, as the kubelet does. The exit stays
// on record until the start, so the next agent repeats a renewal that was interrupted.
func (su *Supervisor) renewRoot(ctx context.Context, p state.Pod, c pod.ContainerStatus) error {
	if !p.FreshRoots || !su.Runtime.ExitedOnItsOwn(p.UID, c) {
		return nil
	}
	if pod.HostShutsDown(ctx) {
		return errors.New("the host is shutting down")
	}
	if err := ctx.Err(); err != nil { // then systemd has not answered
		return err
	}
	err := su.Driver.RenewRoot(ctx, p, c.Name)
	if errors.Is(err, volumes.ErrInUse) { // a host process in its root must not keep the container down
		su.Events.Emit(events.Event{
			Type: events.Warning, Reason: "FilesKept", Pod: p.Name, Series: c.Name, Message: fmt.Sprintf("container %s restarts on its old files: %v", c.Name, err),
		})
		return nil
	}
	return err
}
