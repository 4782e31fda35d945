package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
)

// Admit returns an error if a standby could not be restored here, or if there is no space for it and the pod's files.
func (rs *Store) Admit(ctx context.Context, c checkpoint.Checkpoint) error {
	var needs migrate.Facts
	if err := json.Unmarshal(c.Needs, &needs); err != nil {
		return fmt.Errorf("reading what the pod needs: %w", err)
	}
	if err := rs.withinLimit(ctx, c, needs.UpperBytes); err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		why, err := rs.PageReceiver.Unsupported(ctx, needs)
		if err == nil && why != "" { // the next standby then carries its memory in CRIU images
			err = errors.New(why)
		}
		if err != nil {
			return err
		}
	}
	if c.Since != "" {
		overgrown, err := rs.overgrown(c.Pod.UID)
		if overgrown {
			err = fmt.Errorf("the memory changes of pod %s take too much space: a full standby is needed", c.Pod.Name)
		}
		if err != nil {
			return err
		}
	}
	return rs.makeSpace(c, needs.UpperBytes)
}

// withinLimit checks that the quota allows a standby, and the growth of its replica's files to the given size.
func (rs *Store) withinLimit(ctx context.Context, c checkpoint.Checkpoint, files int64) error {
	if rs.Quota.Limit == 0 || rs.Quota.Exempt(c.Pod) {
		return nil
	}
	replaced, err := rs.replacedBytes(c)
	if err != nil {
		return err
	}
	return rs.Quota.Admit(ctx, rs.Checkpoints.Lacks(c)+max(files-replaced, 0), "the standby")
}

// replacedBytes returns how many bytes of a replica a standby replaces. The previous standby records that, which saves a scan.
func (rs *Store) replacedBytes(c checkpoint.Checkpoint) (int64, error) {
	var before migrate.Facts
	if since, err := rs.Checkpoints.Get(c.Since); err == nil && json.Unmarshal(since.Needs, &before) == nil {
		return before.UpperBytes, nil
	}
	bytes, _, err := disk.Usage(filepath.Join(rs.root(), c.Pod.UID))
	return bytes, err
}

// makeSpace frees disk space for a standby, and for the growth of its replica's files to the given size.
func (rs *Store) makeSpace(c checkpoint.Checkpoint, files int64) error {
	need := rs.Checkpoints.Lacks(c) + checkpoint.Spare
	if free, err := disk.Free(rs.root()); err != nil || free >= need+files { // the common case, which needs no scan
		return err
	}
	replaced, _, err := disk.Usage(filepath.Join(rs.root(), c.Pod.UID))
	if err != nil {
		return err
	}
	memory, _, err := disk.Usage(rs.memoryDir(c.Pod.UID, ""))
	if err != nil {
		return err
	}
	if c.Since != "" { // an incremental standby does not replace the memory
		replaced -= memory
	}
	need += max(files-replaced, 0)
	if err := rs.Cache.MakeSpace(need); err != nil {
		return err
	}
	free, err := disk.Free(rs.root())
	if err == nil && free < need {
		err = fmt.Errorf("%d MiB are free, but the standby of pod %s needs up to %d MiB, of which %d MiB must stay free", free>>20, c.Pod.Name, need>>20, checkpoint.Spare>>20)
	}
	return err
}
