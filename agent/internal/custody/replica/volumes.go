package replica

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// TakeVolume moves a named volume out of the replica of a pod that is gone. It is idempotent.
func (rs *Store) TakeVolume(ctx context.Context, standby, volume, to string) error {
	if _, err := os.Lstat(to); err == nil {
		return nil
	}
	c, err := rs.Checkpoints.Get(standby)
	if err != nil {
		return err
	}
	mu := rs.lockOf(c.Pod.UID)
	mu.Lock()
	defer mu.Unlock()
	dirs, err := rs.dirs(c.Pod)
	if err := errors.Join(err, rs.advance(ctx, c)); err != nil {
		return err
	}
	for _, d := range dirs {
		if d.Claim == volume {
			return durable.Rename(d.Path, to)
		}
	}
	return fmt.Errorf("standby %s has no volume %s", standby, volume)
}

// PromoteVolumes puts the named volumes in place for a pod that has failed over here, and is removed before it has resumed. It
// does nothing for other pods, and is idempotent.
func (rs *Store) PromoteVolumes(ctx context.Context, p state.Pod) error {
	if p.Origin == nil || p.Origin.Kind != state.OriginStandby || p.Origin.Epoch != p.Epoch || len(p.Needs.Volumes) == 0 {
		return nil
	}
	mu := rs.lockOf(p.UID)
	mu.Lock()
	defer mu.Unlock()
	if pos, err := rs.position(p.UID); err != nil || pos.Ran != "" {
		return err
	}
	c, err := rs.Checkpoints.Get(p.Origin.Checkpoint)
	if errors.Is(err, checkpoint.ErrNotFound) { // it goes once the pod runs
		return nil
	} else if err != nil {
		return err
	}
	dirs, err := rs.dirs(p)
	err = errors.Join(err, rs.advance(ctx, c))
	for _, d := range dirs {
		if to := rs.Node.VolumeDir(d.Claim); d.Claim != "" && err == nil {
			err = errors.Join(durable.MkdirAll(to, 0o700), disk.ReplaceTree(ctx, to, d.Path), volumes.SyncFS(to))
		}
	}
	return err
}
