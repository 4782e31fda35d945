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
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

const (
	maxAge     = 24 * time.Hour // at most
	sweepEvery = time.Minute
)

// Cache has the files of pods that have left this host, or were on their way to it: when one comes, only what differs crosses. They
// are apart from the files of this host's pods, so that nothing takes them for such, and go a day later, when room is short,
// or when the mesh has no such pod any more:
//
//	kept/UID/pod.json   what is kept; written first
//	kept/UID/TREE       a tree of the pod, by its name
type Cache struct {
	Dir    string
	layers *volumes.Store
	limit  int64 // bytes of all that is dispensable, 0 is as much as there is room for
	log    *slog.Logger

	mu       sync.Mutex
	pinnedAt map[string]time.Time // when a move has asked for what is kept of a pod, by UID
	used     map[string]int64     // bytes of what never changes, by UID or digest
}

func newCache(dir string, layers *volumes.Store, limit int64, log *slog.Logger) *Cache {
	return &Cache{Dir: dir, layers: layers, limit: limit, log: log, pinnedAt: map[string]time.Time{}, used: map[string]int64{}}
}

// CachedPod says whose files are kept, and since when.
type CachedPod struct {
	Name string    `json:"name"`
	UID  string    `json:"uid"`
	At   time.Time `json:"at"`
	// Volumes are the trees of named volumes, by their names in the mesh.
	Volumes map[string]string `json:"volumes,omitempty"`
}

// Add takes the files of a pod that has left, whose root file systems are unmounted. What can't be kept is removed with the pod.
func (k *Cache) Add(files driver.Files, p state.Pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	trees, err := files.Dirs(p)
	named := map[string]string{}
	for _, t := range trees {
		if t.Claim != "" {
			named[t.Claim] = t.Name
		}
	}
	if err == nil {
		err = k.Put(trees, CachedPod{Name: p.Name, UID: p.UID, Volumes: named, At: time.Now()})
	}
	if err != nil {
		k.log.Warn("the files of a pod that has left are not kept: it will bring them again", "pod", p.Name, "err", err)
	}
}

func (k *Cache) Put(trees []driver.Dir, p CachedPod) error {
	defer delete(k.used, p.UID) // somebody may have looked before all was there
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	dir := filepath.Join(k.Dir, p.UID)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(dir, "pod.json"), text, 0o600); err != nil {
		return err
	}
	for _, t := range trees {
		to := filepath.Join(dir, t.Name)
		if _, err := os.Lstat(to); err == nil {
			continue // what is left in its old place was made since
		}
		if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
			return err
		}
		if err := os.Rename(t.Path, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Restore puts what is kept of a pod, which comes, into its place.
func (k *Cache) Restore(ctx context.Context, uid string, trees []driver.Dir) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, t := range trees {
		if err := disk.ReplaceTree(ctx, t.Path, filepath.Join(k.Dir, uid, t.Name)); err != nil {
			return err
		}
	}
	return k.remove(uid)
}

// Remove removes what is kept of a pod.
func (k *Cache) Remove(uid string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.remove(uid)
}

func (k *Cache) remove(uid string) error {
	delete(k.pinnedAt, uid)
	delete(k.used, uid)
	return os.RemoveAll(filepath.Join(k.Dir, uid))
}

// List are the pods of which files are kept, the oldest first. What nothing tells of was being removed.
func (k *Cache) List() ([]CachedPod, error) {
	dirs, err := os.ReadDir(k.Dir)
	if err != nil {
		return nil, err
	}
	var all []CachedPod
	for _, d := range dirs {
		p := CachedPod{UID: d.Name()}
		text, err := os.ReadFile(filepath.Join(k.Dir, d.Name(), "pod.json"))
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

// Volume is where a named volume is kept, and since when; "" if it isn't.
func (k *Cache) Volume(name string) (dir string, since time.Time, err error) {
	all, err := k.List()
	for _, p := range all {
		if tree := p.Volumes[name]; tree != "" {
			dir, since = filepath.Join(k.Dir, p.UID, tree), p.At
		}
	}
	return dir, since, err
}

// Run removes what is kept no longer, until ctx ends.
func (k *Cache) Run(ctx context.Context, ledger cluster.State) {
	changes := ledger.Watch(ctx)
	var looked time.Time
	for {
		err := k.sweep(ledger.View(), time.Now())
		if time.Since(looked) >= sweepEvery {
			looked = time.Now()
			err = errors.Join(err, k.keepDiskFree(), k.shrink(ctx))
		}
		if err != nil && ctx.Err() == nil {
			k.log.Error("removing what is kept for later moves", "err", err)
		}
		again, cancel := context.WithTimeout(ctx, sweepEvery)
		select {
		case <-changes:
		case <-again.Done():
		}
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}

// sweep removes the files of pods that the mesh doesn't have any more, and those that were kept for long.
func (k *Cache) sweep(v state.View, now time.Time) error {
	all, err := k.List()
	if err != nil || len(all) == 0 || v.Index() == 0 {
		return err
	}
	there := map[string]bool{}
	for _, p := range v.Pods() {
		there[p.UID] = true
	}
	var errs []error
	for _, p := range all {
		switch {
		case !there[p.UID]:
			errs = append(errs, k.Remove(p.UID))
		case now.Sub(p.At) >= maxAge:
			errs = append(errs, k.removeUnlessPinned(p.UID))
		}
	}
	return errors.Join(errs...)
}

// Verify reads all that is kept of a pod, as the next move of that pod to here does. It has no digest: what differs crosses then.
func (k *Cache) Verify(ctx context.Context, uid string) (read int64, err error) {
	dirs, err := filepath.Glob(filepath.Join(k.Dir, uid, "*", "*"))
	for _, dir := range dirs {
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
