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

// Pods are the pods of other nodes that have a standby here.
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

func (rs *Store) Verify(ctx context.Context, p state.Pod) (read int64, err error) {
	trees, err := rs.dirs(p)
	if err != nil {
		return 0, err
	}
	for _, t := range trees {
		n, err := rs.verifyTree(ctx, p.UID, t)
		if read += n; err != nil {
			return read, err
		}
	}
	n, err := rs.verifyMemory(ctx, p.UID)
	return read + n, err
}

// verifyTree compares a tree with what the pod's node has said of it. That may take longer than a standby may wait, so it is read as that of a
// pod that moves: all of it while it follows, and then what has changed while it stands still.
func (rs *Store) verifyTree(ctx context.Context, uid string, t driver.Dir) (read int64, err error) {
	var seen volumes.Manifest
	var still time.Time
	err = rs.withLock(uid, func(now position) error {
		if now.Standby == "" {
			return checkpoint.ErrNotFound
		}
		seen, still = now.Trees[t.Name].Blank(), time.Now()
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
	seen.Doubt(still)
	return stats.Read, rs.withLock(uid, func(now position) error {
		seen, _, err := volumes.Hints{NoCopies: true}.Pack(ctx, io.Discard, t.Path, seen)
		if err != nil {
			return err
		}
		if seen.Fingerprint().Differs(now.Trees[t.Name]) { // with another key all of it has just come anew
			return fmt.Errorf("its files in %s are not what they were", t.Name)
		}
		return nil
	})
}

// withLock has something look at a replica that nobody changes meanwhile.
func (rs *Store) withLock(uid string, look func(position) error) error {
	busy := rs.lockOf(uid)
	busy.Lock()
	defer busy.Unlock()
	now, err := rs.position(uid)
	if err != nil {
		return err
	}
	return look(now)
}

// verifyMemory reads the generations of a replica's memory, which never change and have checksums of their own.
func (rs *Store) verifyMemory(ctx context.Context, uid string) (read int64, err error) {
	_, all, err := rs.history(uid)
	if err != nil {
		return 0, err
	}
	seeds := map[uint64]bool{} // no checksum is over them
	for _, g := range all {
		seed, err := g.verify(ctx)
		if errors.Is(err, fs.ErrNotExist) {
			continue // thinned meanwhile, which has read it
		}
		if read += g.size; err != nil {
			return read, fmt.Errorf("its memory is not what it was: %w", err)
		}
		seeds[seed] = true
	}
	if len(seeds) > 1 {
		return read, errors.New("its memory is not what it was: its parts don't belong together")
	}
	return read, nil
}

// verify reads a generation to its end, and returns the seed of its pages' hashes.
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

// Remove removes a replica, although a standby may be on its way that would continue it.
func (rs *Store) Remove(uid string) error {
	busy := rs.lockOf(uid)
	busy.Lock()
	defer busy.Unlock()
	if err := rs.savePosition(uid, position{}); err != nil && !errors.Is(err, fs.ErrNotExist) { // what is left after a crash is none
		return err
	}
	return os.RemoveAll(filepath.Join(rs.root(), uid))
}
