package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/paging"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Store are the files of pods of other nodes. A standby brings what has changed in its pod's files since the one before; applied one after the
// other, here they are as they were there, and ready for the pod when its host is lost:
//
//	replicas/UID/followed.json    up to where
//	replicas/UID/memory           see replicamemory.go
//	replicas/UID/TREE             a tree of the pod, by its name
//	replicas/UID/log/CONTAINER
//
// They follow only standbys from which the mesh has agreed that the pod would go on: there is no way back to an earlier one.
type Store struct {
	Driver       driver.Files
	Node         *node.Node
	Cache        *storage.Cache
	Checkpoints  *checkpoint.Store
	PageReceiver *paging.Receiver
	Quota        *storage.Quota

	mu    sync.Mutex
	locks map[string]*sync.Mutex // by UID: held by who changes that replica
}

func (rs *Store) lockOf(uid string) *sync.Mutex {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.locks == nil {
		rs.locks = map[string]*sync.Mutex{}
	}
	if rs.locks[uid] == nil {
		rs.locks[uid] = new(sync.Mutex)
	}
	return rs.locks[uid]
}

const positionFile = "followed.json"

// position is what a replica follows.
type position struct {
	Standby string    `json:"standby"`
	Epoch   uint64    `json:"epoch"`
	Taken   time.Time `json:"taken"`
	Next    int       `json:"next"` // generation of files that it needs
	// Lineage is the standby that began what this one continues.
	Lineage string `json:"lineage,omitempty"`
	// Ran is the boot of this host in which the pod was let run with the files, "" if it wasn't.
	Ran string `json:"ran,omitempty"`
	// Trees is what the standby says of its files, by the names of their trees; nil while they are on their way to the next one.
	Trees map[string]volumes.Fingerprint `json:"fingerprints,omitempty"`
}

// before says whether a standby is newer than the one that is followed. Times are those of one node in each epoch.
func (f position) before(c checkpoint.Checkpoint) bool {
	return f.Epoch < c.Pod.Epoch || f.Epoch == c.Pod.Epoch && f.Taken.Before(c.Taken)
}

func (rs *Store) savePosition(uid string, f position) error {
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(rs.root(), uid, positionFile), text, 0o600)
}

// position returns the zero value for a replica of which there is nothing yet.
func (rs *Store) position(uid string) (f position, err error) {
	text, err := os.ReadFile(filepath.Join(rs.root(), uid, positionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	return f, err
}

// Advance makes of a replica what the files were at a standby. It is as they were at the one before, unless this one has all of them, or on the way:
// what was interrupted goes on. One that is not newer changes nothing.
func (rs *Store) Advance(ctx context.Context, standby string) error {
	c, err := rs.Checkpoints.Get(standby)
	if err != nil {
		return err
	}
	busy := rs.lockOf(c.Pod.UID)
	busy.Lock()
	defer busy.Unlock()
	if err := rs.advance(ctx, c); err != nil {
		return fmt.Errorf("applying the files of %s: %w", standby, err)
	}
	return nil
}

func (rs *Store) advance(ctx context.Context, c checkpoint.Checkpoint) error {
	all, err := storage.Generations(c)
	if err != nil {
		return err
	}
	now, err := rs.position(c.Pod.UID)
	if err != nil {
		return err
	}
	if now.Standby != c.Name {
		if !now.before(c) {
			return nil
		}
		if now.Trees != nil { // or what is interrupted would seem damaged
			now.Trees = nil
			if err := rs.savePosition(c.Pod.UID, now); err != nil {
				return err
			}
		}
		if all[0] == 0 {
			now.Next, now.Lineage = 0, c.Name
		}
	}
	if err := rs.takeMemory(c, now.Lineage); err != nil {
		return err
	}
	for _, n := range all {
		if n < now.Next {
			continue
		}
		if n > now.Next {
			return fmt.Errorf("generation %d of them is missing", now.Next)
		}
		if err := rs.apply(ctx, c, n); err != nil {
			return err
		}
		now = position{Standby: c.Name, Epoch: c.Pod.Epoch, Taken: c.Taken, Next: n + 1, Lineage: now.Lineage}
		if n == all[len(all)-1] && len(c.Trees) > 0 {
			if err := json.Unmarshal(c.Trees, &now.Trees); err != nil {
				return err
			}
		}
		if err := rs.savePosition(c.Pod.UID, now); err != nil {
			return err
		}
	}
	return nil
}

// apply applies a generation, perhaps again, and returns when that has reached the disk.
func (rs *Store) apply(ctx context.Context, c checkpoint.Checkpoint, generation int) error {
	trees, err := rs.dirs(c.Pod)
	if err != nil {
		return err
	}
	for _, t := range trees {
		if err := os.MkdirAll(t.Path, 0o700); err != nil {
			return err
		}
	}
	f, err := storage.OpenGeneration(rs.Checkpoints, c, generation)
	if err != nil {
		return err
	}
	defer f.Close()
	to := filesync.Destination{Dirs: filesync.Paths(trees), LogFile: func(container string) string { return rs.logFile(c.Pod.UID, container) }, ApplyTree: volumes.Reapply}
	if err := to.Apply(ctx, c.Pod, f); err != nil {
		return err
	}
	return volumes.SyncFS(rs.root())
}

func (rs *Store) dirs(p state.Pod) ([]driver.Dir, error) {
	all, err := rs.Driver.Dirs(p)
	for i, t := range all {
		all[i].Path = filepath.Join(rs.root(), p.UID, t.Name)
	}
	return all, err
}

func (rs *Store) logFile(uid, container string) string {
	return filepath.Join(rs.root(), uid, "log", container)
}

// Promote puts the files that a pod had at a standby, from which it goes on here, into their places. There is no other copy of them: takeBack has them
// back if it doesn't come to run.
func (rs *Store) Promote(ctx context.Context, p state.Pod, standby string) error {
	if err := rs.Advance(ctx, standby); err != nil {
		return err
	}
	places, err := rs.Driver.MakeDirs(p)
	if err != nil {
		return err
	}
	busy := rs.lockOf(p.UID)
	busy.Lock()
	defer busy.Unlock()
	if now, err := rs.position(p.UID); err != nil || now.Standby != standby {
		return errors.Join(err, fmt.Errorf("the files that are here are those of standby %q", now.Standby))
	}
	for _, t := range places {
		from := filepath.Join(rs.root(), p.UID, t.Name)
		if _, err := os.Lstat(from); err != nil {
			return fmt.Errorf("files of the standby are lost: %w", err)
		}
		if err := disk.ReplaceTree(ctx, t.Path, from); err != nil {
			return err
		}
	}
	for _, c := range p.Containers {
		if err := rs.promoteLog(p.UID, c.Name); err != nil {
			return err
		}
	}
	return nil
}

// SetRunning notes whether the pod may run with the files that it was given, and change them.
func (rs *Store) SetRunning(uid string, may bool) error {
	busy := rs.lockOf(uid)
	busy.Lock()
	defer busy.Unlock()
	now, err := rs.position(uid)
	if err != nil || may == (now.Ran != "") || now.Standby == "" {
		return err
	}
	now.Ran = ""
	if may {
		boot, err := os.ReadFile(node.BootIDFile)
		if err != nil {
			return err
		}
		now.Ran = string(boot)
	}
	return rs.savePosition(uid, now)
}

// RanBeforeBoot says whether a pod may have run with the files of a standby before this host was booted. Its memory is lost then, and that of the standby is
// older than the files.
func (rs *Store) RanBeforeBoot(uid, standby string) (bool, error) {
	now, err := rs.position(uid)
	if err != nil || now.Ran == "" || now.Standby != standby {
		return false, err
	}
	boot, err := os.ReadFile(node.BootIDFile)
	return now.Ran != string(boot), err
}

func (rs *Store) promoteLog(uid, container string) error {
	f, err := os.Open(rs.logFile(uid, container))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	return filesync.WriteLog(rs.Driver.LogFile(uid, container), 0, f)
}

// Has says whether there is a replica that no pod was given.
func (rs *Store) Has(uid string) (bool, error) {
	now, err := rs.position(uid)
	return now.Standby != "" && now.Ran == "", err
}

// CopyTo makes trees of a pod like its replica, which stays as it is: should the pod's host be lost while the pod is on its way, it is needed.
func (rs *Store) CopyTo(ctx context.Context, p state.Pod, trees []driver.Dir) error {
	busy := rs.lockOf(p.UID)
	busy.Lock()
	defer busy.Unlock()
	for _, t := range trees {
		if err := volumes.Copy(ctx, filepath.Join(rs.root(), p.UID, t.Name), t.Path); err != nil {
			return err
		}
	}
	return nil
}

// Demote takes the trees that a pod was given and has not run with, whose root file systems are unmounted.
func (rs *Store) Demote(p state.Pod) error {
	busy := rs.lockOf(p.UID)
	busy.Lock()
	defer busy.Unlock()
	if now, err := rs.position(p.UID); err != nil || now.Standby == "" || now.Ran != "" {
		return err
	}
	places, err := rs.Driver.Dirs(p)
	if err != nil {
		return err
	}
	for _, t := range places {
		to := filepath.Join(rs.root(), p.UID, t.Name)
		if _, err := os.Lstat(to); err == nil {
			continue
		}
		if err := errors.Join(disk.RemoveGhostFiles(t.Path, t.Path), os.Rename(t.Path, to)); err != nil {
			return fmt.Errorf("taking the files of the standby of pod %s back: %w", p.Name, err)
		}
	}
	return nil
}

// Sweep removes what there is of pods that have no standby here any more. all are the checkpoints that there were a moment ago.
func (rs *Store) Sweep(all []checkpoint.Checkpoint) error {
	dirs, err := os.ReadDir(rs.root())
	if err != nil {
		return err
	}
	for _, d := range dirs {
		if rs.wanted(d.Name(), all) {
			continue
		}
		if err := rs.removeUnlessWanted(d.Name()); err != nil {
			return err
		}
	}
	return nil
}

func (rs *Store) removeUnlessWanted(uid string) error {
	busy := rs.lockOf(uid)
	if !busy.TryLock() {
		return nil
	}
	defer busy.Unlock()
	all, err := rs.Checkpoints.List() // one may just have come
	if err != nil || rs.wanted(uid, all) {
		return err
	}
	return os.RemoveAll(filepath.Join(rs.root(), uid))
}

// wanted says whether there is a standby of a pod of another node among these.
func (rs *Store) wanted(uid string, all []checkpoint.Checkpoint) bool {
	return slices.ContainsFunc(all, func(c checkpoint.Checkpoint) bool { return c.Standby && c.Pod.UID == uid && c.Node != rs.Node.Name })
}

func (rs *Store) root() string { return rs.Node.StatePath(node.ReplicasDir) }
