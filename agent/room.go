package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/volumes"
)

// awaitedFor is for how long nothing is taken away of what a move has asked for, until it puts that into its place.
const awaitedFor = time.Hour

// keptSpare is which part of the disk must be free, or the oldest goes: a fifth.
const keptSpare = 5

// A dispensable is something that is kept only to make a later move cheaper: the files of a pod that has left, or a layer that nothing
// needs.
type dispensable struct {
	name  string
	since time.Time
	size  func(context.Context) (int64, error)
	drop  func() error
}

// dispensables are all of them, the oldest first.
func (k *kept) dispensables() (all []dispensable, err error) {
	left, err := k.list()
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	left = slices.DeleteFunc(left, func(p keptPod) bool { return k.awaited(p.UID) })
	k.mu.Unlock()
	for _, p := range left {
		all = append(all, dispensable{
			"the files of pod " + p.Name, p.At,
			func(context.Context) (int64, error) { return k.sizeOf(p) },
			func() error { return k.dropUnlessAwaited(p.UID) },
		})
	}
	unused, err := k.layers.Unused()
	for _, u := range unused {
		all = append(all, dispensable{
			"layer " + u.Layer.Short(), u.Since,
			func(ctx context.Context) (int64, error) {
				return k.usage(string(u.Layer), func() (int64, error) { return k.layers.Usage(ctx, u.Layer) })
			},
			func() error { return k.layers.RemoveUnused(u) },
		})
	}
	slices.SortFunc(all, func(a, b dispensable) int { return a.since.Compare(b.since) })
	return all, err
}

// dropUnlessAwaited removes what is kept of a pod, unless a move has asked for it and may be about to take it.
func (k *kept) dropUnlessAwaited(uid string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.awaited(uid) {
		return nil
	}
	return k.forget(uid)
}

func (k *kept) awaited(uid string) bool { return time.Since(k.asked[uid]) < awaitedFor }

// admit makes room for a pod that comes and needs so many bytes, and returns how many beyond what is kept of it, which is not taken away
// from now on.
func (k *kept) admit(uid string, need int64) (int64, error) {
	k.mu.Lock()
	if _, err := os.Lstat(filepath.Join(k.dir, uid)); err == nil {
		k.asked[uid] = time.Now()
	}
	k.mu.Unlock()
	has, _, err := diskUsage(filepath.Join(k.dir, uid))
	if err != nil {
		return need, err
	}
	need = max(need-has, 0)
	return need, k.makeRoom(need + spare)
}

// leaveRoom removes the oldest until the part of the disk is free that is for others.
func (k *kept) leaveRoom() error {
	var st unix.Statfs_t
	if err := unix.Statfs(k.dir, &st); err != nil {
		return err
	}
	return k.makeRoom(int64(st.Blocks) * st.Bsize / keptSpare)
}

// shrink removes the oldest until the rest keeps the limit.
func (k *kept) shrink(ctx context.Context) error {
	if k.limit == 0 {
		return nil
	}
	_, err := k.shed(ctx, "keepLimit", func(total int64) int64 { return total - k.limit })
	return err
}

// shed removes the oldest until so many bytes are gone as excess says, which is told how many all of them take.
func (k *kept) shed(ctx context.Context, why string, excess func(total int64) int64) (freed int64, err error) {
	all, err := k.dispensables()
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
		if err := k.dispense(d, why); err != nil {
			return freed, err
		}
		freed += sizes[i]
	}
	return freed, nil
}

// freeBytes is how much room there is on the file system of a directory.
func freeBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Bavail) * st.Bsize, err
}

// makeRoom removes the oldest until so many bytes are free.
func (k *kept) makeRoom(free int64) error {
	enough := func() (bool, error) {
		now, err := freeBytes(k.dir)
		return now >= free, err
	}
	if ok, err := enough(); ok || err != nil {
		return err
	}
	all, err := k.dispensables()
	if err != nil {
		return err
	}
	for _, d := range all {
		if err := k.dispense(d, "the disk has not much room"); err != nil {
			return err
		}
		if ok, err := enough(); ok || err != nil {
			return err
		}
	}
	return nil
}

func (k *kept) dispense(d dispensable, why string) error {
	k.log.Info("something is removed that was kept for later moves", "what", d.name, "since", d.since, "why", why)
	return d.drop()
}

// sizeOf is how many bytes the files of a pod take that has left.
func (k *kept) sizeOf(p keptPod) (int64, error) {
	return k.usage(p.UID, func() (int64, error) {
		bytes, _, err := diskUsage(filepath.Join(k.dir, p.UID))
		return bytes, err
	})
}

// usage measures once what never changes. What is gone takes nothing.
func (k *kept) usage(key string, measure func() (int64, error)) (int64, error) {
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
