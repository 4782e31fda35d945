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

	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/volumes"
)

// pinTime is how long a pod's cached files are safe from eviction after an incoming move has asked for them.
const pinTime = time.Hour

// The cache leaves a fifth of the disk free. A large disk is not short of space until much later, so that is at most maxFree.
const (
	freeFraction = 5
	maxFree      = 10 << 30
)

// An evictable is data that is kept only to speed up a later move: the files of a pod that has left, or an unused layer.
type evictable struct {
	name  string
	since time.Time
	size  func(context.Context) (int64, error)
	drop  func() error
}

// evictables returns all data that may be evicted, oldest first.
func (c *Cache) evictables() (all []evictable, err error) {
	pods, err := c.List()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	pods = slices.DeleteFunc(pods, func(p CachedPod) bool { return c.pinned(p.UID) })
	c.mu.Unlock()
	for _, p := range pods {
		all = append(all, evictable{
			"the files of pod " + p.Name, p.At,
			func(context.Context) (int64, error) { return c.Size(p) },
			func() error { return c.removeUnlessPinned(p.UID) },
		})
	}
	unused, err := c.layers.Unused()
	for _, u := range unused {
		all = append(all, evictable{
			"layer " + u.Layer.Short(), u.Since,
			func(ctx context.Context) (int64, error) {
				return c.usage(string(u.Layer), func() (int64, error) { return c.layers.Usage(ctx, u.Layer) })
			},
			func() error { return c.layers.RemoveUnused(u) },
		})
	}
	slices.SortFunc(all, func(a, b evictable) int { return a.since.Compare(b.since) })
	return all, err
}

// removeUnlessPinned removes a pod's cached files, unless an incoming move has asked for them.
func (c *Cache) removeUnlessPinned(uid string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pinned(uid) {
		return nil
	}
	return c.remove(uid)
}

func (c *Cache) pinned(uid string) bool { return time.Since(c.pinnedAt[uid]) < pinTime }

// Admit frees space for an incoming pod of need bytes, and pins the pod's cached files. It returns how many bytes the pod needs
// in addition to those.
func (c *Cache) Admit(uid string, need int64) (int64, error) {
	c.mu.Lock()
	if _, err := os.Lstat(filepath.Join(c.Dir, uid)); err == nil {
		c.pinnedAt[uid] = time.Now()
	}
	c.mu.Unlock()
	cached, _, err := disk.Usage(filepath.Join(c.Dir, uid))
	if err != nil {
		return need, err
	}
	need = max(need-cached, 0)
	return need, c.MakeSpace(need + disk.Reserve)
}

// keepDiskFree evicts the oldest data until enough of the disk is free.
func (c *Cache) keepDiskFree() error {
	var st unix.Statfs_t
	if err := unix.Statfs(c.Dir, &st); err != nil {
		return err
	}
	return c.MakeSpace(min(int64(st.Blocks)*st.Bsize/freeFraction, maxFree))
}

// shrink evicts the oldest data until the rest is within the cache's limit.
func (c *Cache) shrink(ctx context.Context) error {
	if c.limit == 0 {
		return nil
	}
	_, err := c.evictOldest(ctx, "keepLimit", func(total int64) int64 { return total - c.limit })
	return err
}

// evictOldest evicts the oldest data until it has freed excess(total) bytes. total is the size of all evictable data.
func (c *Cache) evictOldest(ctx context.Context, why string, excess func(total int64) int64) (freed int64, err error) {
	all, err := c.evictables()
	if err != nil {
		return 0, err
	}
	total, sizes := int64(0), make([]int64, len(all))
	for i, e := range all {
		if sizes[i], err = e.size(ctx); err != nil {
			return 0, err
		}
		total += sizes[i]
	}
	for i, e := range all {
		if freed >= excess(total) {
			break
		}
		if err := c.evict(e, why); err != nil {
			return freed, err
		}
		freed += sizes[i]
	}
	return freed, nil
}

// MakeSpace evicts the oldest data until the given number of bytes is free, or nothing is left to evict.
func (c *Cache) MakeSpace(free int64) error {
	enough := func() (bool, error) {
		now, err := disk.Free(c.Dir)
		return now >= free, err
	}
	if ok, err := enough(); ok || err != nil {
		return err
	}
	all, err := c.evictables()
	if err != nil {
		return err
	}
	for _, e := range all {
		if err := c.evict(e, "low disk space"); err != nil {
			return err
		}
		if ok, err := enough(); ok || err != nil {
			return err
		}
	}
	return nil
}

func (c *Cache) evict(e evictable, why string) error {
	c.log.Info("evicting cached data", "what", e.name, "since", e.since, "why", why)
	return e.drop()
}

// Size returns the bytes that a pod's cached files occupy.
func (c *Cache) Size(p CachedPod) (int64, error) {
	return c.usage(p.UID, func() (int64, error) {
		bytes, _, err := disk.Usage(filepath.Join(c.Dir, p.UID))
		return bytes, err
	})
}

// usage returns the size of an immutable entry, and measures it only once. A missing entry has size 0.
func (c *Cache) usage(key string, measure func() (int64, error)) (int64, error) {
	c.mu.Lock()
	bytes, known := c.used[key]
	c.mu.Unlock()
	if known {
		return bytes, nil
	}
	bytes, err := measure()
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, volumes.ErrNotFound) {
		return 0, nil
	}
	if err == nil {
		c.mu.Lock()
		c.used[key] = bytes
		c.mu.Unlock()
	}
	return bytes, err
}
