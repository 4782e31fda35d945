package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Pods returns the pods of other nodes that have a standby here.
func (rs *Store) Pods() (pods []state.Pod, err error) {
	all, err := rs.Checkpoints.List()
	seen := map[string]bool{}
	for _, c := range all {
		if c.Standby && c.Node != rs.Node.Name && !seen[c.Pod.UID] {
			seen[c.Pod.UID], pods = true, append(pods, c.Pod)
		}
	}
	return pods, err
}

// Verify reads a pod's replica from disk and checks it for corruption. It returns the number of bytes read.
func (rs *Store) Verify(ctx context.Context, p state.Pod) (read int64, err error) {
	dirs, err := rs.dirs(p)
	if err != nil {
		return 0, err
	}
	for _, t := range dirs {
		n, err := rs.verifyDir(ctx, p.UID, t)
		if read += n; err != nil {
			return read, err
		}
	}
	n, err := rs.verifyMemory(ctx, p.UID)
	return read + n, err
}

// verifyDir compares a directory with the fingerprint from the pod's node. Reading it all may take longer than a standby can
// wait. So it first reads everything without the lock, and then only the changes with the lock held.
func (rs *Store) verifyDir(ctx context.Context, uid string, t driver.Dir) (read int64, err error) {
	var seen volumes.Manifest
	var start time.Time
	err = rs.withLock(uid, func(pos position) error {
		if pos.Standby == "" {
			return checkpoint.ErrNotFound
		}
		seen, start = pos.Trees[t.Name].Blank(), time.Now()
		return nil
	})
	if err == nil {
		err = volumes.DropCache(ctx, t.Path)
	}
	if err != nil {
		return 0, err
	}
	seen, stats, err := volumes.Hints{NoCopies: true}.Pack(ctx, io.Discard, t.Path, seen)
	if err != nil {
		return stats.Read, err
	}
	seen.Doubt(start)
	return stats.Read, rs.withLock(uid, func(pos position) error {
		seen, _, err := volumes.Hints{NoCopies: true}.Pack(ctx, io.Discard, t.Path, seen)
		if err != nil {
			return err
		}
		if seen.Fingerprint().Differs(pos.Trees[t.Name]) { // a different key means that a full standby has just replaced everything
			return fmt.Errorf("its files in %s are corrupt", t.Name)
		}
		return nil
	})
}

// withLock calls f with a replica's position, while the replica is locked.
func (rs *Store) withLock(uid string, f func(position) error) error {
	mu := rs.lockOf(uid)
	mu.Lock()
	defer mu.Unlock()
	pos, err := rs.position(uid)
	if err != nil {
		return err
	}
	return f(pos)
}

// verifyMemory reads a replica's memory generations, which are immutable and have their own checksums.
func (rs *Store) verifyMemory(ctx context.Context, uid string) (read int64, err error) {
	_, all, err := rs.history(uid)
	if err != nil {
		return 0, err
	}
	seeds := map[uint64]bool{} // the checksums don't cover the seeds
	for _, g := range all {
		seed, err := g.verify(ctx)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a compaction has read and removed it
		}
		if read += g.size; err != nil {
			return read, fmt.Errorf("its memory is corrupt: %w", err)
		}
		seeds[seed] = true
	}
	if len(seeds) > 1 {
		return read, errors.New("its memory is corrupt: its generations don't belong together")
	}
	return read, nil
}

// verify reads a generation to its end, and returns the seed of its page hashes.
func (g generation) verify(ctx context.Context) (seed uint64, err error) {
	if err := volumes.DropCache(ctx, g.path); err != nil {
		return 0, err
	}
	f, err := os.Open(g.path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	d, err := batch.NewDecoder(f, math.MaxUint32-1)
	if err != nil {
		return 0, err
	}
	defer d.Close()
	hasher, err := d.Hasher()
	if err != nil {
		return 0, err
	}
	for err == nil && ctx.Err() == nil {
		_, err = d.Next()
	}
	if errors.Is(err, io.EOF) {
		return hasher.Seed(), nil
	}
	return 0, errors.Join(err, context.Cause(ctx))
}

// Remove removes a replica, even if an incremental standby for it is on its way.
func (rs *Store) Remove(uid string) error {
	mu := rs.lockOf(uid)
	mu.Lock()
	defer mu.Unlock()
	if err := rs.savePosition(uid, position{}); err != nil && !errors.Is(err, fs.ErrNotExist) { // so that leftovers of a crash don't count as a replica
		return err
	}
	return os.RemoveAll(filepath.Join(rs.root(), uid))
}
