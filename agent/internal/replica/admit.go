package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/migrate"
)

// withinLimit makes room in the quota for a standby, and for its replica to grow to so many bytes of files.
func (rs *Store) withinLimit(ctx context.Context, c checkpoint.Checkpoint, files int64) error {
	if rs.Quota.Limit == 0 || rs.Quota.Exempt(c.Pod) {
		return nil
	}
	had, err := rs.had(c)
	if err != nil {
		return err
	}
	return rs.Quota.Admit(ctx, rs.Checkpoints.Lacks(c)+max(files-had, 0), "the standby")
}

// had is how many bytes of a replica give way to a standby. The one that it continues tells, without a look at each file.
func (rs *Store) had(c checkpoint.Checkpoint) (int64, error) {
	var before migrate.Facts
	if since, err := rs.Checkpoints.Get(c.Since); err == nil && json.Unmarshal(since.Needs, &before) == nil {
		return before.UpperBytes, nil
	}
	bytes, _, err := disk.Usage(filepath.Join(rs.root(), c.Pod.UID))
	return bytes, err
}

// Admit returns an error if a standby couldn't be restored here, or if there is no room for it and the pod's files.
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
		if err == nil && why != "" { // the next one comes with images
			err = errors.New(why)
		}
		if err != nil {
			return err
		}
	}
	if c.Since != "" {
		overgrown, err := rs.overgrown(c.Pod.UID)
		if overgrown {
			err = fmt.Errorf("what has changed of the memory of pod %s takes too much room: it has to come anew", c.Pod.Name)
		}
		if err != nil {
			return err
		}
	}
	return rs.makeSpace(c, needs.UpperBytes)
}

// makeSpace returns an error unless there is room for a standby, and for its replica to grow to so many bytes of files.
func (rs *Store) makeSpace(c checkpoint.Checkpoint, files int64) error {
	need := rs.Checkpoints.Lacks(c) + checkpoint.Spare
	if free, err := disk.Free(rs.root()); err != nil || free >= need+files { // mostly, and then nothing has to be added up
		return err
	}
	had, _, err := disk.Usage(filepath.Join(rs.root(), c.Pod.UID))
	if err != nil {
		return err
	}
	memory, _, err := disk.Usage(rs.memoryDir(c.Pod.UID, ""))
	if err != nil {
		return err
	}
	if c.Since != "" { // else that gives way, too
		had -= memory
	}
	need += max(files-had, 0)
	if err := rs.Cache.MakeSpace(need); err != nil {
		return err
	}
	free, err := disk.Free(rs.root())
	if err == nil && free < need {
		err = fmt.Errorf("%d MiB are free, and the standby of pod %s needs up to %d, of which %d stay free for others", free>>20, c.Pod.Name, need>>20, checkpoint.Spare>>20)
	}
	return err
}
