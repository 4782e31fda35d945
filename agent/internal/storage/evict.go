package storage

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/volumes"
)

// pinTime is for how long nothing is taken away of what a move has asked for, until it puts that into its place.
const pinTime = time.Hour

// freeFraction is which part of the disk must be free, or the oldest goes: a fifth.
const freeFraction = 5

// A evictable is something that is kept only to make a later move cheaper: the files of a pod that has left, or a layer that nothing
// needs.
type evictable struct {
	name  string
	since time.Time
	size  func(context.Context) (int64, error)
	drop  func() error
}

// evictables are all of them, the oldest first.
func (k *Cache) evictables() (all []evictable, err error) {
	left, err := k.List()
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	left = slices.DeleteFunc(left, func(p CachedPod) bool { return k.pinned(p.UID) })
	k.mu.Unlock()
	for _, p := range left {
		all = append(all, evictable{
			"the files of pod " + p.Name, p.At,
			func(context.Context) (int64, error) { return k.Size(p) },
			func() error { return k.removeUnlessPinned(p.UID) },
		})
	}
	unused, err := k.layers.Unused()
	for _, u := range unused {
		all = append(all, evictable{
			"layer " + u.Layer.Short(), u.Since,
			func(ctx context.Context) (int64, error) {
				return k.usage(string(u.Layer), func() (int64, error) { return k.layers.Usage(ctx, u.Layer) })
			},
			func() error { return k.layers.RemoveUnused(u) },
		})
	}
	slices.SortFunc(all, func(a, b evictable) int { return a.since.Compare(b.since) })
	return all, err
}

// removeUnlessPinned removes what is kept of a pod, unless a move has asked for it and may be about to take it.
func (k *Cache) removeUnlessPinned(uid string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pinned(uid) {
		return nil
	}
	return k.remove(uid)
}

func (k *Cache) pinned(uid string) bool { return time.Since(k.pinnedAt[uid]) < pinTime }

// Admit makes room for a pod that comes and needs so many bytes, and returns how many beyond what is kept of it, which is not taken away
// from now on.
func (k *Cache) Admit(uid string, need int64) (int64, error) {
	k.mu.Lock()
	if _, err := os.Lstat(filepath.Join(k.Dir, uid)); err == nil {
		k.pinnedAt[uid] = time.Now()
	}
	k.mu.Unlock()
	has, _, err := disk.Usage(filepath.Join(k.Dir, uid))
	if err != nil {
		return need, err
	}
	need = max(need-has, 0)
	return need, k.MakeSpace(need + disk.Reserve)
}

// keepDiskFree removes the oldest until the part of the disk is free that is for others.
func (k *Cache) keepDiskFree() error {
	var st unix.Statfs_t
	if err := unix.Statfs(k.Dir, &st); err != nil {
		return err
	}
	return k.MakeSpace(int64(st.Blocks) * st.Bsize / freeFraction)
}

// shrink removes the oldest until the rest keeps the limit.
func (k *Cache) shrink(ctx context.Context) error {
	if k.limit == 0 {
		return nil
	}
	_, err := k.evictOldest(ctx, "keepLimit", func(total int64) int64 { return total - k.limit })
	return err
}

// evictOldest removes the oldest until so many bytes are gone as excess says, which is told how many all of them take.
func (k *Cache) evictOldest(ctx context.Context, why string, excess func(total int64) int64) (freed int64, err error) {
	all, err := k.evictables()
	if err != nil {
		return 0, err
	}
	total, sizes := int64(0), make([]int64, len(all))
	for i, d := range all {
		if sizes[i], err = d.size(ctx); err != nil {
			return 0, err
		}
		total += sizes[i]
	}
	for i, d := range all {
		if freed >= excess(total) {
			break
		}
		if err := k.evict(d, why); err != nil {
			return freed, err
		}
		freed += sizes[i]
	}
	return freed, nil
}

// MakeSpace removes the oldest until so many bytes are free.
func (k *Cache) MakeSpace(free int64) error {
	enough := func() (bool, error) {
		now, err := disk.Free(k.Dir)
		return now >= free, err
	}
	if ok, err := enough(); ok || err != nil {
		return err
	}
	all, err := k.evictables()
	if err != nil {
		return err
	}
	for _, d := range all {
		if err := k.evict(d, "the disk has not much room"); err != nil {
			return err
		}
		if ok, err := enough(); ok || err != nil {
			return err
		}
	}
	return nil
}

func (k *Cache) evict(d evictable, why string) error {
	k.log.Info("something is removed that was kept for later moves", "what", d.name, "since", d.since, "why", why)
	return d.drop()
}

// Size is how many bytes the files of a pod take that has left.
func (k *Cache) Size(p CachedPod) (int64, error) {
	return k.usage(p.UID, func() (int64, error) {
		bytes, _, err := disk.Usage(filepath.Join(k.Dir, p.UID))
		return bytes, err
	})
}

// usage measures once what never changes. What is gone takes nothing.
func (k *Cache) usage(key string, measure func() (int64, error)) (int64, error) {
	k.mu.Lock()
	bytes, known := k.used[key]
	k.mu.Unlock()
	if known {
		return bytes, nil
	}
	bytes, err := measure()
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, volumes.ErrNotFound) {
		return 0, nil
	}
	if err == nil {
		k.mu.Lock()
		k.used[key] = bytes
		k.mu.Unlock()
	}
	return bytes, err
}
