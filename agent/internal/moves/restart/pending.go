package restart

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/task"
)

// retryInterval is how often a pod's node is asked to start it. No event says that the node is reachable again, or done with the files.
const retryInterval = 2 * time.Second

// markPending records that this node owes a pod its start. It fails with [os.ErrExist] if it already does.
func (m *Mover) markPending(uid string) error {
	marker := m.Node.StatePath(node.RestartsDir, uid)
	if err := durable.Create(marker, nil, 0o600); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(marker)); err != nil {
		return errors.Join(err, os.Remove(marker))
	}
	return nil
}

func (m *Mover) clearPending(uid string) error {
	marker := m.Node.StatePath(node.RestartsDir, uid)
	if err := os.RemoveAll(marker); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(marker))
}

// Recover starts the pods that an earlier agent has stopped for a restart, once caughtUp is closed. Call it before the first Move.
func (m *Mover) Recover(caughtUp <-chan struct{}) error {
	pending, err := os.ReadDir(m.Node.StatePath(node.RestartsDir))
	for _, marker := range pending {
		m.Tasks.Go(func(ctx context.Context) {
			select {
			case <-caughtUp:
				m.retryStart(ctx, marker.Name())
			case <-ctx.Done():
			}
		})
	}
	return err
}

// retryStart starts a pod wherever its files are by then. That does nothing to one that runs.
func (m *Mover) retryStart(ctx context.Context, uid string) {
	for task.Sleep(ctx, retryInterval) {
		p, exists := m.View().PodByUID(uid)
		if (!exists || m.Host(p.Node).StartPod(ctx, p.Name) == nil) && m.clearPending(uid) == nil {
			return
		}
	}
}
