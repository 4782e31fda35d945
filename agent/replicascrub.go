package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// replicated are the pods of other nodes that have a standby here.
func (r *replicas) replicated() (pods []state.Pod, err error) {
	all, err := r.host.checkpoints.List()
	seen := map[string]bool{}
	for _, c := range all {
		if c.Standby && c.Node != r.host.node && !seen[c.Pod.UID] {
			seen[c.Pod.UID], pods = true, append(pods, c.Pod)
		}
	}
	return pods, err
}

// verifyReplica reads the replica of a pod from the disk. It gives way when the pod comes to need it, and returns checkpoint.ErrNotFound then, as
// when there is none.
func (p *pods) verifyReplica(ctx context.Context, s state.Pod) (int64, error) {
	came := func() bool {
		now, _ := p.ledger.View().Pod(s.Name)
		return now.UID == s.UID && now.Node == p.node
	}
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() {
		defer stop()
		for changes := p.ledger.Watch(ctx); ctx.Err() == nil && !came(); {
			select {
			case <-changes:
			case <-ctx.Done():
			}
		}
	})
	read, err := p.replicas.verify(ctx, s)
	if has, unknown := p.replicas.has(s.UID); came() || !has && unknown == nil {
		return read, checkpoint.ErrNotFound
	}
	if errors.Is(err, fs.ErrNotExist) { // nobody has taken it
		return read, errors.New("some of its files are missing")
	}
	return read, err
}

func (r *replicas) verify(ctx context.Context, p state.Pod) (read int64, err error) {
	trees, err := r.trees(p)
	if err != nil {
		return 0, err
	}
	for _, t := range trees {
		n, err := r.verifyTree(ctx, p.UID, t)
		if read += n; err != nil {
			return read, err
		}
	}
	n, err := r.verifyMemory(ctx, p.UID)
	return read + n, err
}

// verifyTree compares a tree with what the pod's node has said of it. That may take longer than a standby may wait, so it is read as that of a
// pod that moves: all of it while it follows, and then what has changed while it stands still.
func (r *replicas) verifyTree(ctx context.Context, uid string, t tree) (read int64, err error) {
	var seen volumes.Manifest
	var still time.Time
	err = r.standingStill(uid, func(now followed) error {
		if now.Standby == "" {
			return checkpoint.ErrNotFound
		}
		seen, still = now.Trees[t.name].Blank(), time.Now()
		return nil
	})
	if err == nil {
		err = volumes.DropCache(ctx, t.dir)
	}
	if err != nil {
		return 0, err
	}
	seen, stats, err := volumes.Hints{NoCopies: true}.Pack(ctx, io.Discard, t.dir, seen)
	if err != nil {
		return stats.Read, err
	}
	seen.Doubt(still)
	return stats.Read, r.standingStill(uid, func(now followed) error {
		seen, _, err := volumes.Hints{NoCopies: true}.Pack(ctx, io.Discard, t.dir, seen)
		if err != nil {
			return err
		}
		if seen.Fingerprint().Differs(now.Trees[t.name]) { // with another key all of it has just come anew
			return fmt.Errorf("its files in %s are not what they were", t.name)
		}
		return nil
	})
}

// standingStill has something look at a replica that nobody changes meanwhile.
func (r *replicas) standingStill(uid string, look func(followed) error) error {
	busy := r.of(uid)
	busy.Lock()
	defer busy.Unlock()
	now, err := r.followed(uid)
	if err != nil {
		return err
	}
	return look(now)
}

// verifyMemory reads the generations of a replica's memory, which never change and have checksums of their own.
func (r *replicas) verifyMemory(ctx context.Context, uid string) (read int64, err error) {
	_, all, err := r.history(uid)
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

// dropStandbys removes the standbys of a pod and its replica. The next renewal has nothing to continue, and sends all anew.
func (b *backend) dropStandbys(ctx context.Context, uid string) error {
	all, err := b.pods.checkpoints.List()
	if err != nil {
		return err
	}
	for _, c := range all {
		if !c.Standby || c.Pod.UID != uid {
			continue
		}
		if err := b.RemoveCheckpoint(ctx, c.Name); err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return err
		}
	}
	return b.pods.replicas.remove(uid)
}

// remove removes a replica, although a standby may be on its way that would continue it.
func (r *replicas) remove(uid string) error {
	busy := r.of(uid)
	busy.Lock()
	defer busy.Unlock()
	if err := r.note(uid, followed{}); err != nil && !errors.Is(err, fs.ErrNotExist) { // what is left after a crash is none
		return err
	}
	return os.RemoveAll(filepath.Join(r.dir, uid))
}
