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
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/durable"
)

// wholeSuffix marks a full generation. A replica's memory is a series of generations, which a restore replays into a page store:
//
//	memory/CHAIN/N        the changes since N-1
//	memory/CHAIN/N.whole  all memory at N; older generations are no longer needed
const wholeSuffix = ".whole"

const (
	// maxGenerations limits the incremental generations. Each adds a few milliseconds to a restore.
	maxGenerations = 100
	// minCompacted is the size of changes, in bytes, below which compaction does not pay.
	minCompacted = 16 << 20
)

func (rs *Store) memoryDir(uid, chain string) string {
	return filepath.Join(rs.root(), uid, storage.MemoryDir, chain)
}

// addMemory adds a standby's memory generation to its replica. It is idempotent.
func (rs *Store) addMemory(c checkpoint.Checkpoint, chain string) error {
	if len(c.Pages) == 0 {
		return rs.dropMemory(c.Pod.UID, "")
	}
	dir := rs.memoryDir(c.Pod.UID, chain)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	existing, err := generationsIn(dir)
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
			return fmt.Errorf("unexpected file %s in the standby", f.Path)
		}
		if len(existing) > 0 && n <= existing[len(existing)-1].number {
			continue
		}
		if n == 0 {
			name += wholeSuffix
		}
		if err := os.Link(filepath.Join(rs.Checkpoints.Dir(c.Name), f.Path), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return rs.dropMemory(c.Pod.UID, chain)
}

// dropMemory removes the memory of all chains except the given one.
func (rs *Store) dropMemory(uid, chain string) error {
	all, err := os.ReadDir(rs.memoryDir(uid, ""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range all {
		if entry.Name() != chain {
			err = errors.Join(err, os.RemoveAll(rs.memoryDir(uid, entry.Name())))
		}
	}
	return err
}

// generation is one file of a replica's memory.
type generation struct {
	path   string
	number int
	whole  bool
	size   int64
}

// generationsIn returns the newest full generation in dir and all later ones, in order.
func generationsIn(dir string) (all []generation, err error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		name, whole := strings.CutSuffix(f.Name(), wholeSuffix)
		n, parseErr := strconv.Atoi(name)
		if parseErr != nil { // an unfinished file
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

// Compact merges the generations of a replica's memory if they are many or large, and there is enough disk space. The replica
// can be restored meanwhile.
func (rs *Store) Compact(ctx context.Context, uid string) error {
	pos, all, err := rs.history(uid)
	if err != nil || len(all) == 0 {
		return err
	}
	if changes := changesOf(all); len(all) <= maxGenerations && changes < max(all[0].size, minCompacted) {
		return nil
	}
	return rs.compact(ctx, uid, pos.Chain, all)
}

// compact merges the generations of a chain into one.
func (rs *Store) compact(ctx context.Context, uid, chain string, all []generation) error {
	free, err := disk.Free(rs.root())
	if err != nil || free <= disk.Reserve {
		return err
	}
	work := filepath.Join(rs.root(), uid, "merging") // an earlier agent may have left it
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }()
	whole := filepath.Join(work, "whole")
	if err := merge(ctx, all, work, whole, (free-disk.Reserve)/2); err != nil {
		if full := (*store.FullError)(nil); errors.As(err, &full) { // Admit will eventually ask for a full standby
			return nil
		}
		if later, _, _ := rs.history(uid); later.Chain != chain { // the chain was replaced meanwhile
			return nil
		}
		return fmt.Errorf("compacting the memory of a standby: %w", err)
	}
	return rs.replace(uid, chain, all, whole)
}

// changesOf returns the size of the incremental generations.
func changesOf(all []generation) (n int64) {
	for _, g := range all[1:] {
		n += g.size
	}
	return n
}

// overgrown reports whether the changes have grown too large because there was no space to compact them.
func (rs *Store) overgrown(uid string) (bool, error) {
	_, all, err := rs.history(uid)
	return len(all) > 0 && changesOf(all) > 2*max(all[0].size, minCompacted), err
}

// history returns a replica's position and its memory generations. It returns none once the pod has run here.
func (rs *Store) history(uid string) (pos position, all []generation, err error) {
	mu := rs.lockOf(uid)
	mu.Lock()
	defer mu.Unlock()
	if pos, err = rs.position(uid); err != nil || pos.Chain == "" || pos.Ran != "" {
		return position{}, nil, err
	}
	all, err = generationsIn(rs.memoryDir(uid, pos.Chain))
	return pos, all, err
}

// merge writes one full generation that replaces all. The temporary store and the output each take at most limit bytes.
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

// replace swaps the merged generations for the full one, unless the replica has moved to another chain or the pod has run.
func (rs *Store) replace(uid, chain string, all []generation, whole string) error {
	mu := rs.lockOf(uid)
	mu.Lock()
	defer mu.Unlock()
	if pos, err := rs.position(uid); err != nil || pos.Chain != chain || pos.Ran != "" {
		return err
	}
	last := all[len(all)-1].number
	if err := durable.Rename(whole, filepath.Join(rs.memoryDir(uid, chain), strconv.Itoa(last)+wholeSuffix)); err != nil {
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

// LoadMemory fills a page store with the memory of a standby. The replica must be at that standby.
func (rs *Store) LoadMemory(ctx context.Context, uid, standby string, s *store.Store) error {
	mu := rs.lockOf(uid)
	mu.Lock()
	defer mu.Unlock()
	pos, err := rs.position(uid)
	if err != nil || pos.Standby != standby {
		return errors.Join(err, fmt.Errorf("the replica holds the memory of standby %q", pos.Standby))
	}
	all, err := generationsIn(rs.memoryDir(uid, pos.Chain))
	if err != nil {
		return err
	}
	return receiveAll(ctx, s, all)
}
