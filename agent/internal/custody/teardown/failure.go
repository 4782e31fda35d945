package teardown

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
)

// Fail permanently stops a pod that has lost part of its memory. Its files stay, as after a power loss, so a user can stop and
// start the pod to restart it with them. The reason is saved first, so that a restarted agent finishes the job.
func (t *Teardown) Fail(ctx context.Context, p state.Pod, why string) error {
	path, first := t.failureFile(p.UID), t.Failure(p.UID) == ""
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(path, []byte(why), 0o600); err != nil {
		return err
	}
	if first {
		t.Events.Emit(events.Event{Type: events.Warning, Reason: "MemoryLost", Pod: p.Name, Message: "stopped: " + why})
	}
	return t.Fence.Without(ctx, p.UID, func() error {
		// Remove the network first, or the kernel would close the pod's connections as its processes die.
		if err := t.Router.RemovePod(ctx, p.UID); err != nil {
			return err
		}
		if err := t.Driver.Kill(ctx, p.UID); err != nil {
			return err
		}
		return t.Pagers.End(ctx, p.UID)
	})
}

// Failure returns the reason that was passed to Fail, or "" if the pod has not failed.
func (t *Teardown) Failure(uid string) string {
	why, err := bounded.ReadRecord(t.failureFile(uid))
	if err != nil {
		return ""
	}
	return string(why)
}

// ClearFailure forgets a pod's failure, when the pod is removed or started again.
func (t *Teardown) ClearFailure(uid string) error {
	if err := os.Remove(t.failureFile(uid)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_ = os.Remove(filepath.Dir(t.failureFile(uid))) // succeeds only if it is empty
	return nil
}

func (t *Teardown) failureFile(uid string) string { return t.Node.StatePath(node.FailuresDir, uid) }
