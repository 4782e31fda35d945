package storage

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

const (
	maxAge      = 24 * time.Hour // cached files are removed after this time
	sweepEvery  = time.Minute
	imageSuffix = ".ext4"
)

// Cache keeps the files of pods that have left this node, or whose move to it was aborted. A later move here then sends only
// the differences. The files are stored apart from those of this node's pods, so that the two can't be confused. An entry
// is removed after a day, when disk space is low, or when its pod is deleted.
//
//	kept/UID/pod.json  describes the entry; written first
//	kept/UID/NAME      one of the pod's directories; NAME.ext4 if it is an image of package inodes
type Cache struct {
	Dir    string
	layers *volumes.Store
	limit  int64 // bytes of evictable data; 0 means no limit
	log    *slog.Logger

	mu       sync.Mutex
	pinnedAt map[string]time.Time // by UID: when an incoming move asked for the pod's files
	used     map[string]int64     // by UID or digest: the measured sizes of entries, which never change
}

func newCache(dir string, layers *volumes.Store, limit int64, log *slog.Logger) *Cache {
	return &Cache{Dir: dir, layers: layers, limit: limit, log: log, pinnedAt: map[string]time.Time{}, used: map[string]int64{}}
}

// CachedPod describes the cached files of one pod.
type CachedPod struct {
	Name string    `json:"name"`
	UID  string    `json:"uid"`
	At   time.Time `json:"at"`
	// Volumes maps the name of each named volume to its directory in the cache entry.
	Volumes map[string]string `json:"volumes,omitempty"`
}

// Add moves the files of a pod that has left into the cache. Its root file systems must be unmounted. Files that can't be
// cached stay in place, and are removed with the pod.
func (c *Cache) Add(files driver.Files, p state.Pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dirs, err := files.Dirs(p)
	named := map[string]string{}
	for _, d := range dirs {
		if d.Claim != "" {
			named[d.Claim] = d.Name
		}
	}
	if err == nil {
		err = c.Put(dirs, CachedPod{Name: p.Name, UID: p.UID, Volumes: named, At: time.Now()})
	}
	if err != nil {
		c.log.Warn("could not cache the files of a pod that has left; a move back will send them in full", "pod", p.Name, "err", err)
	}
}

// Put moves dirs into the cache entry for p. It is idempotent. Unlike Add, it does not lock the cache.
func (c *Cache) Put(dirs []driver.Dir, p CachedPod) error {
	defer delete(c.used, p.UID) // the entry may have been measured while it was incomplete
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	dir := filepath.Join(c.Dir, p.UID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(dir, "pod.json"), text, 0o600); err != nil {
		return err
	}
	for _, d := range dirs {
		to := filepath.Join(dir, d.Name)
		if exists(to) || exists(to+imageSuffix) {
			continue // already cached; whatever is at the old path was created later
		}
		if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		err := inodes.Extract(d.Path, to+imageSuffix)
		if errors.Is(err, fs.ErrNotExist) {
			err = os.Rename(d.Path, to)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Restore moves the cached files of an incoming pod into place, and removes its cache entry.
func (c *Cache) Restore(ctx context.Context, uid string, dirs []driver.Dir) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range dirs {
		from := filepath.Join(c.Dir, uid, d.Name)
		if exists(from + imageSuffix) {
			if err := inodes.Install(d.Path, from+imageSuffix); err != nil {
				c.log.Warn("could not use the cached files of a pod; they are sent in full", "uid", uid, "dir", d.Path, "err", err)
				if err := inodes.Remove(d.Path); err != nil {
					return err
				}
			}
		} else if err := disk.ReplaceTree(ctx, d.Path, from); err != nil {
			return err
		}
	}
	return c.remove(uid)
}

// Remove removes a pod's cached files.
func (c *Cache) Remove(uid string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.remove(uid)
}

func (c *Cache) remove(uid string) error {
	delete(c.pinnedAt, uid)
	delete(c.used, uid)
	return os.RemoveAll(filepath.Join(c.Dir, uid))
}

// List returns the cached pods, oldest first. An entry without a valid pod.json was being removed, and has only its UID.
func (c *Cache) List() ([]CachedPod, error) {
	dirs, err := os.ReadDir(c.Dir)
	if err != nil {
		return nil, err
	}
	var all []CachedPod
	for _, d := range dirs {
		p := CachedPod{UID: d.Name()}
		text, err := bounded.ReadRecord(filepath.Join(c.Dir, d.Name(), "pod.json"))
		if err == nil {
			err = json.Unmarshal(text, &p)
		}
		if err != nil {
			p = CachedPod{UID: d.Name()}
		}
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b CachedPod) int { return a.At.Compare(b.At) })
	return all, nil
}

// Volume returns the directory of a cached named volume, and when it was cached. dir is "" if the volume is not cached.
func (c *Cache) Volume(name string) (dir string, since time.Time, err error) {
	all, err := c.List()
	for _, p := range all {
		if sub := p.Volumes[name]; sub != "" {
			dir, since = filepath.Join(c.Dir, p.UID, sub), p.At
			if exists(dir + imageSuffix) {
				dir += imageSuffix
			}
		}
	}
	return dir, since, err
}

// Run evicts cached data until ctx ends.
func (c *Cache) Run(ctx context.Context, mesh cluster.State) {
	var lastCheck time.Time
	checks := task.LogOnce(c.log.Error, "could not evict cached data")
	loop := task.Loop{Wake: task.On(mesh.Watch(ctx)), Every: sweepEvery, Failed: task.LogOnce(c.log.Error, "could not remove outdated cached data")}
	loop.Run(ctx, func(ctx context.Context) error {
		err := c.sweep(mesh.View(), time.Now())
		if time.Since(lastCheck) >= sweepEvery {
			lastCheck = time.Now()
			checks.Note(ctx, errors.Join(c.keepDiskFree(), c.shrink(ctx)))
		}
		return err
	})
}

// sweep removes the files of deleted pods, and entries older than maxAge.
func (c *Cache) sweep(v state.View, now time.Time) error {
	c.mu.Lock() // an entry that is being added has no date yet
	all, err := c.List()
	c.mu.Unlock()
	if err != nil || len(all) == 0 || v.Index() == 0 {
		return err
	}
	var errs []error
	for _, p := range all {
		switch _, exists := v.PodByUID(p.UID); {
		case !exists:
			errs = append(errs, c.Remove(p.UID))
		case now.Sub(p.At) >= maxAge:
			errs = append(errs, c.removeUnlessPinned(p.UID))
		}
	}
	return errors.Join(errs...)
}

// Verify reads all cached files of a pod from disk, as a move back would. There is no digest to compare with: that move sends
// whatever differs.
func (c *Cache) Verify(ctx context.Context, uid string) (read int64, err error) {
	dirs, err := filepath.Glob(filepath.Join(c.Dir, uid, "*", "*"))
	for _, dir := range dirs {
		if strings.HasSuffix(dir, imageSuffix) { // only a mount can read it; ext4 checks it then
			continue
		}
		if err := volumes.DropCache(ctx, dir); err != nil {
			return read, err
		}
		files, err := volumes.Describe(ctx, dir)
		read += files.Bytes()
		if err != nil {
			return read, err
		}
	}
	return read, err
}
