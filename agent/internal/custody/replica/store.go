package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Store keeps replicas of other nodes' pods. Each standby brings the changes since the previous one. The store applies them in
// order, so that the files are ready when the pod's node fails.
//
//	replicas/UID/followed.json  the replica's position
//	replicas/UID/memory         see memory.go
//	replicas/UID/NAME           one of the pod's directories
//	replicas/UID/NAME.inodes    see inodes.go
//	replicas/UID/log/CONTAINER  a container's log
//
// A replica can't go back to an earlier standby. It must advance only to standbys that the mesh has committed.
type Store struct {
	Driver       driver.Files
	Node         *node.Node
	Cache        *storage.Cache
	Checkpoints  *checkpoint.Store
	PageReceiver *paging.Receiver
	Quota        *storage.Quota
	Log          *slog.Logger

	mu    sync.Mutex
	locks map[string]*sync.Mutex // by UID; held while a replica is changed
}

const positionFile = "followed.json"

// position records which standby a replica has reached.
type position struct {
	Standby string    `json:"standby"`
	Epoch   uint64    `json:"epoch"`
	Taken   time.Time `json:"taken"`
	Next    int       `json:"next"` // the next file generation to apply
	// Chain is the name of the full standby that began this chain.
	Chain string `json:"lineage,omitempty"`
	// Ran is the boot ID under which the pod was allowed to run with these files, or "" if it never was.
	Ran string `json:"ran,omitempty"`
	// Trees has the standby's fingerprint of each directory, by name. It is nil while the next standby is being applied.
	Trees map[string]volumes.Fingerprint `json:"fingerprints,omitempty"`
}

// before reports whether c is newer than the position. Within one epoch, all times come from the same node's clock.
func (pos position) before(c checkpoint.Checkpoint) bool {
	return pos.Epoch < c.Pod.Epoch || pos.Epoch == c.Pod.Epoch && pos.Taken.Before(c.Taken)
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

func (rs *Store) savePosition(uid string, pos position) error {
	text, err := json.Marshal(pos)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(rs.root(), uid, positionFile), text, 0o600)
}

// position returns a replica's position, or the zero value if there is no replica.
func (rs *Store) position(uid string) (pos position, err error) {
	text, err := bounded.ReadRecord(filepath.Join(rs.root(), uid, positionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return pos, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &pos)
	}
	return pos, err
}

// Advance applies a standby to its replica. An incremental standby needs the replica to be at the previous one. An interrupted
// call can be repeated, and an older standby changes nothing.
func (rs *Store) Advance(ctx context.Context, standby string) error {
	c, err := rs.Checkpoints.Get(standby)
	if err != nil {
		return err
	}
	mu := rs.lockOf(c.Pod.UID)
	mu.Lock()
	defer mu.Unlock()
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
	pos, err := rs.position(c.Pod.UID)
	if err != nil {
		return err
	}
	if pos.Standby != c.Name {
		if !pos.before(c) {
			return nil
		}
		if pos.Trees != nil { // otherwise an interrupted update would look like corruption
			pos.Trees = nil
			if err := rs.savePosition(c.Pod.UID, pos); err != nil {
				return err
			}
		}
		if all[0] == 0 {
			pos.Next, pos.Chain = 0, c.Name
		}
	}
	if err := rs.addMemory(c, pos.Chain); err != nil {
		return err
	}
	for _, n := range all {
		if n < pos.Next {
			continue
		}
		if n > pos.Next {
			return fmt.Errorf("file generation %d is missing", pos.Next)
		}
		if err := rs.apply(ctx, c, n); err != nil {
			return err
		}
		pos = position{Standby: c.Name, Epoch: c.Pod.Epoch, Taken: c.Taken, Next: n + 1, Chain: pos.Chain}
		if n == all[len(all)-1] && len(c.Trees) > 0 {
			if err := json.Unmarshal(c.Trees, &pos.Trees); err != nil {
				return err
			}
		}
		if err := rs.savePosition(c.Pod.UID, pos); err != nil {
			return err
		}
	}
	return nil
}

// apply applies a generation and syncs it to disk. It is idempotent.
func (rs *Store) apply(ctx context.Context, c checkpoint.Checkpoint, generation int) error {
	dirs, err := rs.dirs(c.Pod)
	if err != nil {
		return err
	}
	for _, t := range dirs {
		if err := os.MkdirAll(t.Path, 0o700); err != nil {
			return err
		}
	}
	f, err := storage.OpenGeneration(rs.Checkpoints, c, generation)
	if err != nil {
		return err
	}
	defer f.Close()
	to := filesync.Destination{Dirs: filesync.Paths(dirs), LogFile: func(container string) string { return rs.logFile(c.Pod.UID, container) }, ApplyTree: volumes.Reapply, Number: saveLayout}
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

// Promote moves the files of a standby into place, for a pod that fails over to this node. They are the only copy, so call
// Demote if the pod does not start.
func (rs *Store) Promote(ctx context.Context, p state.Pod, standby string) error {
	if err := rs.Advance(ctx, standby); err != nil {
		return err
	}
	places, err := rs.Driver.MakeDirs(p)
	if err != nil {
		return err
	}
	mu := rs.lockOf(p.UID)
	mu.Lock()
	defer mu.Unlock()
	if pos, err := rs.position(p.UID); err != nil || pos.Standby != standby {
		return errors.Join(err, fmt.Errorf("the replica holds the files of standby %q", pos.Standby))
	}
	for _, t := range places {
		from := filepath.Join(rs.root(), p.UID, t.Name)
		if _, err := os.Lstat(from); err != nil {
			return fmt.Errorf("files of the standby are lost: %w", err)
		}
		if err := rs.prepareOrUsePlain(ctx, p, t.Path, from); err != nil {
			return err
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

// SetRunning records whether the pod may run with the promoted files, and so change them.
func (rs *Store) SetRunning(uid string, running bool) error {
	mu := rs.lockOf(uid)
	mu.Lock()
	defer mu.Unlock()
	pos, err := rs.position(uid)
	if err != nil || running == (pos.Ran != "") || pos.Standby == "" {
		return err
	}
	pos.Ran = ""
	if running {
		boot, err := os.ReadFile(node.BootIDFile)
		if err != nil {
			return err
		}
		pos.Ran = string(boot)
	}
	return rs.savePosition(uid, pos)
}

// RanBeforeBoot reports whether a pod may have run with a standby's files before the last reboot. The pod's memory is then
// lost, and the standby's memory is older than the files.
func (rs *Store) RanBeforeBoot(uid, standby string) (bool, error) {
	pos, err := rs.position(uid)
	if err != nil || pos.Ran == "" || pos.Standby != standby {
		return false, err
	}
	boot, err := os.ReadFile(node.BootIDFile)
	return pos.Ran != string(boot), err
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

// Has reports whether there is a replica with which the pod has not run.
func (rs *Store) Has(uid string) (bool, error) {
	pos, err := rs.position(uid)
	return pos.Standby != "" && pos.Ran == "", err
}

// CopyTo copies a replica to the directories of an incoming pod. The replica stays, in case the source fails during the move.
func (rs *Store) CopyTo(ctx context.Context, p state.Pod, dirs []driver.Dir) error {
	mu := rs.lockOf(p.UID)
	mu.Lock()
	defer mu.Unlock()
	for _, t := range dirs {
		from := filepath.Join(rs.root(), p.UID, t.Name)
		if err := prepare(ctx, t.Path, from); err != nil {
			return err
		}
		if err := volumes.Copy(ctx, from, t.Path); err != nil {
			return err
		}
		if inodes.OnImage(t.Path) { // a full disk under it shows only in a sync
			if err := volumes.SyncFS(t.Path); err != nil {
				return err
			}
		}
	}
	return nil
}

// Demote moves promoted files back into the replica, unless the pod has run with them. The pod's root file systems must be
// unmounted.
func (rs *Store) Demote(p state.Pod) error {
	mu := rs.lockOf(p.UID)
	mu.Lock()
	defer mu.Unlock()
	if pos, err := rs.position(p.UID); err != nil || pos.Standby == "" || pos.Ran != "" {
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
			return fmt.Errorf("moving the files of pod %s back to its replica: %w", p.Name, err)
		}
	}
	return nil
}

// Sweep removes the replicas of pods that no longer have a standby here. all is a recent list of checkpoints.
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
	mu := rs.lockOf(uid)
	if !mu.TryLock() {
		return nil
	}
	defer mu.Unlock()
	all, err := rs.Checkpoints.List() // a standby may have just arrived
	if err != nil || rs.wanted(uid, all) {
		return err
	}
	return os.RemoveAll(filepath.Join(rs.root(), uid))
}

// wanted reports whether all includes a standby of the pod from another node.
func (rs *Store) wanted(uid string, all []checkpoint.Checkpoint) bool {
	return slices.ContainsFunc(all, func(c checkpoint.Checkpoint) bool { return c.Standby && c.Pod.UID == uid && c.Node != rs.Node.Name })
}

func (rs *Store) root() string { return rs.Node.StatePath(node.ReplicasDir) }
