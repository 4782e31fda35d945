package teardown

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
)

// Fail ends a pod of this host for good: memory that it needs is lost. Its files stay, as when a host loses its power: whoever stops
// the pod and starts it has it begin anew with them. Why is on the disk before anything ends, so that an agent that starts goes on
// with that.
func (t *Teardown) Fail(ctx context.Context, p state.Pod, why string) error {
	path := t.failureFile(p.UID)
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(path, []byte(why), 0o600); err != nil {
		return err
	}
	return t.Fence.Without(ctx, p.UID, func() error {
		// Its network goes first, or the kernel would end its connections as its processes die.
		if err := t.Router.RemovePod(ctx, p.UID); err != nil {
			return err
		}
		if err := t.Driver.Kill(ctx, p.UID); err != nil {
			return err
		}
		return t.Pagers.End(ctx, p.UID)
	})
}

// Failure says why a pod was ended here for good, "" if it was not.
func (t *Teardown) Failure(uid string) string {
	why, err := os.ReadFile(t.failureFile(uid))
	if err != nil {
		return ""
	}
	return string(why)
}

// ClearFailure forgets that: nothing of the pod is left here, or somebody starts it.
func (t *Teardown) ClearFailure(uid string) error {
	if err := os.Remove(t.failureFile(uid)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_ = os.Remove(filepath.Dir(t.failureFile(uid))) // unless others are in it
	return nil
}

func (t *Teardown) failureFile(uid string) string {
	return filepath.Join(t.Node.StateDir, node.FailuresDir, uid)
}
