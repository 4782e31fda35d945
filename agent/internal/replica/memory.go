package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/durable"
)

// The memory of a replica is what its standbys have brought of it, one after the other. When it is needed, a page store is filled with all of that.
//
//	memory/LINEAGE/N        what had changed since N-1
//	memory/LINEAGE/N.whole  all there was at N; what is older isn't needed any more
const wholeSuffix = ".whole"

const (
	// maxGenerations is how many there are at most beside the whole: each takes some milliseconds when the memory is needed.
	maxGenerations = 100
	// minCompacted is how many bytes of changes are worth no effort.
	minCompacted = 16 << 20
)

func (rs *Store) memoryDir(uid, lineage string) string {
	return filepath.Join(rs.root(), uid, storage.MemoryDir, lineage)
}

// takeMemory adds the memory that a standby brings to that of its replica. It may have done so before.
func (rs *Store) takeMemory(c checkpoint.Checkpoint, lineage string) error {
	if len(c.Pages) == 0 {
		return rs.dropMemory(c.Pod.UID, "")
	}
	dir := rs.memoryDir(c.Pod.UID, lineage)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	there, err := generationsIn(dir)
	if err != nil {
		return err
	}
	for _, f := range c.Files {
		name, ok := strings.CutPrefix(f.Path, storage.MemoryDir+"/")
		if !ok {
			continue
		}
		n, err := strconv.Atoi(name)
		if err != nil {
			return fmt.Errorf("it has a strange file %s", f.Path)
		}
		if len(there) > 0 && n <= there[len(there)-1].number {
			continue
		}
		if n == 0 {
			name += wholeSuffix
		}
		if err := os.Link(filepath.Join(rs.Checkpoints.Dir(c.Name), f.Path), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return rs.dropMemory(c.Pod.UID, lineage)
}

// dropMemory removes the memory of earlier lineages.
func (rs *Store) dropMemory(uid, lineage string) error {
	all, err := os.ReadDir(rs.memoryDir(uid, ""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, one := range all {
		if one.Name() != lineage {
			err = errors.Join(err, os.RemoveAll(rs.memoryDir(uid, one.Name())))
		}
	}
	return err
}

// generation is a file of a replica's memory.
type generation struct {
	path   string
	number int
	whole  bool
	size   int64
}

// generationsIn are those that make up a memory: a whole one and all after it, in their order.
func generationsIn(dir string) (all []generation, err error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		name, whole := strings.CutSuffix(f.Name(), wholeSuffix)
		n, strange := strconv.Atoi(name)
		if strange != nil { // one that was never finished
			continue
		}
		info, err := f.Info()
		if err != nil {
			return nil, err
		}
		all = append(all, generation{filepath.Join(dir, f.Name()), n, whole, info.Size()})
	}
	first := 0
	for _, g := range all {
		if g.whole {
			first = max(first, g.number)
		}
	}
	all = slices.DeleteFunc(all, func(g generation) bool { return g.number < first || g.number == first && !g.whole })
	slices.SortFunc(all, func(a, b generation) int { return a.number - b.number })
	return all, err
}

// Compact makes one of the generations of a replica's memory when they have become many, or large, if there is room for that. A pod may need them
// meanwhile.
func (rs *Store) Compact(ctx context.Context, uid string) error {
	now, all, err := rs.history(uid)
	if err != nil || len(all) == 0 {
		return err
	}
	if changes := changesOf(all); len(all) <= maxGenerations && changes < max(all[0].size, minCompacted) {
		return nil
	}
	return rs.compact(ctx, uid, now.Lineage, all)
}

// compact makes one of all generations of a lineage.
func (rs *Store) compact(ctx context.Context, uid, lineage string, all []generation) error {
	free, err := disk.Free(rs.root())
	if err != nil || free <= disk.Reserve {
		return err
	}
	work := filepath.Join(rs.root(), uid, "merging") // of an earlier agent, perhaps
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }()
	whole := filepath.Join(work, "whole")
	if err := merge(ctx, all, work, whole, (free-disk.Reserve)/2); err != nil {
		if full := (*store.FullError)(nil); errors.As(err, &full) { // the source will begin anew some day, see admit
			return nil
		}
		if later, _, _ := rs.history(uid); later.Lineage != lineage { // it was taken away meanwhile
			return nil
		}
		return fmt.Errorf("thinning the memory of the standby of a pod: %w", err)
	}
	return rs.replace(uid, lineage, all, whole)
}

// changesOf is how many bytes there are beside the whole.
func changesOf(all []generation) (n int64) {
	for _, g := range all[1:] {
		n += g.size
	}
	return n
}

// overgrown says whether there was no room for too long to make one of the generations.
func (rs *Store) overgrown(uid string) (bool, error) {
	_, all, err := rs.history(uid)
	return len(all) > 0 && changesOf(all) > 2*max(all[0].size, minCompacted), err
}

// history is what a replica follows, and what its memory is made of. That is nobody's once the pod has run here.
func (rs *Store) history(uid string) (now position, all []generation, err error) {
	busy := rs.lockOf(uid)
	busy.Lock()
	defer busy.Unlock()
	if now, err = rs.position(uid); err != nil || now.Lineage == "" || now.Ran != "" {
		return position{}, nil, err
	}
	all, err = generationsIn(rs.memoryDir(uid, now.Lineage))
	return now, all, err
}

// merge writes a whole generation that stands for all. Beside it the pages take up to limit bytes, and it no more than that.
func merge(ctx context.Context, all []generation, work, whole string, limit int64) error {
	s, err := store.Create(work, limit)
	if err != nil {
		return err
	}
	defer s.Close()
	s.Unshared()
	if err := receiveAll(ctx, s, all); err != nil {
		return err
	}
	return writeSynced(whole, s.Whole)
}

// replace puts a whole generation in the place of those that it stands for, unless the replica follows others by now.
func (rs *Store) replace(uid, lineage string, all []generation, whole string) error {
	busy := rs.lockOf(uid)
	busy.Lock()
	defer busy.Unlock()
	if now, err := rs.position(uid); err != nil || now.Lineage != lineage || now.Ran != "" {
		return err
	}
	last := all[len(all)-1].number
	if err := durable.Rename(whole, filepath.Join(rs.memoryDir(uid, lineage), strconv.Itoa(last)+wholeSuffix)); err != nil {
		return err
	}
	var errs []error
	for _, g := range all {
		errs = append(errs, os.Remove(g.path))
	}
	return errors.Join(errs...)
}

func writeSynced(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Sync(), f.Close())
}

func receiveAll(ctx context.Context, s *store.Store, all []generation) error {
	for _, g := range all {
		f, err := os.Open(g.path)
		if err != nil {
			return err
		}
		if err := errors.Join(s.Replay(ctx, f), f.Close()); err != nil {
			return fmt.Errorf("%s: %w", g.path, err)
		}
	}
	return nil
}

// LoadMemory fills a store with the memory that a pod had at a standby, which was followed last.
func (rs *Store) LoadMemory(ctx context.Context, uid, standby string, s *store.Store) error {
	busy := rs.lockOf(uid)
	busy.Lock()
	defer busy.Unlock()
	now, err := rs.position(uid)
	if err != nil || now.Standby != standby {
		return errors.Join(err, fmt.Errorf("the memory that is here is that of standby %q", now.Standby))
	}
	all, err := generationsIn(rs.memoryDir(uid, now.Lineage))
	if err != nil {
		return err
	}
	return receiveAll(ctx, s, all)
}
