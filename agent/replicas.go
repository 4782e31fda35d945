package agent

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
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// replicas are the files of pods of other nodes. A standby brings what has changed in its pod's files since the one before; applied one after the
// other, here they are as they were there, and ready for the pod when its host is lost:
//
//	replicas/UID/followed.json    up to where
//	replicas/UID/memory           see replicamemory.go
//	replicas/UID/TREE             a tree of the pod, by its name
//	replicas/UID/log/CONTAINER
//
// They follow only standbys from which the mesh has agreed that the pod would go on: there is no way back to an earlier one.
type replicas struct {
	dir  string
	host *host

	mu   sync.Mutex
	busy map[string]*sync.Mutex // by UID: held by who changes that replica
}

func newReplicas(dir string, h *host) *replicas {
	return &replicas{dir: dir, host: h, busy: map[string]*sync.Mutex{}}
}

func (r *replicas) of(uid string) *sync.Mutex {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.busy[uid] == nil {
		r.busy[uid] = new(sync.Mutex)
	}
	return r.busy[uid]
}

const followedFile = "followed.json"

// followed is what a replica follows.
type followed struct {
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
func (f followed) before(c checkpoint.Checkpoint) bool {
	return f.Epoch < c.Pod.Epoch || f.Epoch == c.Pod.Epoch && f.Taken.Before(c.Taken)
}

func (r *replicas) note(uid string, f followed) error {
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(r.dir, uid, followedFile), text, 0o600)
}

// followed returns the zero value for a replica of which there is nothing yet.
func (r *replicas) followed(uid string) (f followed, err error) {
	text, err := os.ReadFile(filepath.Join(r.dir, uid, followedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	return f, err
}

// follow makes of a replica what the files were at a standby. It is as they were at the one before, unless this one has all of them, or on the way:
// what was interrupted goes on. One that is not newer changes nothing.
func (r *replicas) follow(ctx context.Context, standby string) error {
	c, err := r.host.checkpoints.Get(standby)
	if err != nil {
		return err
	}
	busy := r.of(c.Pod.UID)
	busy.Lock()
	defer busy.Unlock()
	if err := r.bring(ctx, c); err != nil {
		return fmt.Errorf("applying the files of %s: %w", standby, err)
	}
	return nil
}

func (r *replicas) bring(ctx context.Context, c checkpoint.Checkpoint) error {
	all, err := generations(c)
	if err != nil {
		return err
	}
	now, err := r.followed(c.Pod.UID)
	if err != nil {
		return err
	}
	if now.Standby != c.Name {
		if !now.before(c) {
			return nil
		}
		if now.Trees != nil { // or what is interrupted would seem damaged
			now.Trees = nil
			if err := r.note(c.Pod.UID, now); err != nil {
				return err
			}
		}
		if all[0] == 0 {
			now.Next, now.Lineage = 0, c.Name
		}
	}
	if err := r.takeMemory(c, now.Lineage); err != nil {
		return err
	}
	for _, n := range all {
		if n < now.Next {
			continue
		}
		if n > now.Next {
			return fmt.Errorf("generation %d of them is missing", now.Next)
		}
		if err := r.apply(ctx, c, n); err != nil {
			return err
		}
		now = followed{Standby: c.Name, Epoch: c.Pod.Epoch, Taken: c.Taken, Next: n + 1, Lineage: now.Lineage}
		if n == all[len(all)-1] && len(c.Trees) > 0 {
			if err := json.Unmarshal(c.Trees, &now.Trees); err != nil {
				return err
			}
		}
		if err := r.note(c.Pod.UID, now); err != nil {
			return err
		}
	}
	return nil
}

// apply applies a generation, perhaps again, and returns when that has reached the disk.
func (r *replicas) apply(ctx context.Context, c checkpoint.Checkpoint, generation int) error {
	trees, err := r.trees(c.Pod)
	if err != nil {
		return err
	}
	for _, t := range trees {
		if err := os.MkdirAll(t.dir, 0o700); err != nil {
			return err
		}
	}
	f, err := r.host.openGeneration(c, generation)
	if err != nil {
		return err
	}
	defer f.Close()
	to := landing{dirsOf(trees), func(container string) string { return r.log(c.Pod.UID, container) }, volumes.Reapply}
	if err := to.land(ctx, c.Pod, f); err != nil {
		return err
	}
	return volumes.SyncFS(r.dir)
}

func (r *replicas) trees(p state.Pod) ([]tree, error) {
	all, _, err := r.host.places(p)
	for i, t := range all {
		all[i].dir = filepath.Join(r.dir, p.UID, t.name)
	}
	return all, err
}

func (r *replicas) log(uid, container string) string {
	return filepath.Join(r.dir, uid, "log", container)
}

// give puts the files that a pod had at a standby, from which it goes on here, into their places. There is no other copy of them: takeBack has them
// back if it doesn't come to run.
func (r *replicas) give(ctx context.Context, p state.Pod, standby string) error {
	if err := r.follow(ctx, standby); err != nil {
		return err
	}
	places, err := r.host.trees(p)
	if err != nil {
		return err
	}
	busy := r.of(p.UID)
	busy.Lock()
	defer busy.Unlock()
	if now, err := r.followed(p.UID); err != nil || now.Standby != standby {
		return errors.Join(err, fmt.Errorf("the files that are here are those of standby %q", now.Standby))
	}
	for _, t := range places {
		from := filepath.Join(r.dir, p.UID, t.name)
		if _, err := os.Lstat(from); err != nil {
			return fmt.Errorf("files of the standby are lost: %w", err)
		}
		if err := replaceTree(ctx, t.dir, from); err != nil {
			return err
		}
	}
	for _, c := range p.Containers {
		if err := r.giveLog(p.UID, c.Name); err != nil {
			return err
		}
	}
	return nil
}

// run notes whether the pod may run with the files that it was given, and change them.
func (r *replicas) run(uid string, may bool) error {
	busy := r.of(uid)
	busy.Lock()
	defer busy.Unlock()
	now, err := r.followed(uid)
	if err != nil || may == (now.Ran != "") || now.Standby == "" {
		return err
	}
	now.Ran = ""
	if may {
		boot, err := os.ReadFile(bootID)
		if err != nil {
			return err
		}
		now.Ran = string(boot)
	}
	return r.note(uid, now)
}

// ranBefore says whether a pod may have run with the files of a standby before this host was booted. Its memory is lost then, and that of the standby is
// older than the files.
func (r *replicas) ranBefore(uid, standby string) (bool, error) {
	now, err := r.followed(uid)
	if err != nil || now.Ran == "" || now.Standby != standby {
		return false, err
	}
	boot, err := os.ReadFile(bootID)
	return now.Ran != string(boot), err
}

func (r *replicas) giveLog(uid, container string) error {
	f, err := os.Open(r.log(uid, container))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	return writeLog(r.host.runtime.LogFile(uid, container), 0, f)
}

// has says whether there is a replica that no pod was given.
func (r *replicas) has(uid string) (bool, error) {
	now, err := r.followed(uid)
	return now.Standby != "" && now.Ran == "", err
}

// copyTo makes trees of a pod like its replica, which stays as it is: should the pod's host be lost while the pod is on its way, it is needed.
func (r *replicas) copyTo(ctx context.Context, p state.Pod, trees []tree) error {
	busy := r.of(p.UID)
	busy.Lock()
	defer busy.Unlock()
	for _, t := range trees {
		if err := volumes.Copy(ctx, filepath.Join(r.dir, p.UID, t.name), t.dir); err != nil {
			return err
		}
	}
	return nil
}

// takeBack takes the trees that a pod was given and has not run with, whose root file systems are unmounted.
func (r *replicas) takeBack(p state.Pod) error {
	busy := r.of(p.UID)
	busy.Lock()
	defer busy.Unlock()
	if now, err := r.followed(p.UID); err != nil || now.Standby == "" || now.Ran != "" {
		return err
	}
	places, _, err := r.host.places(p)
	if err != nil {
		return err
	}
	for _, t := range places {
		to := filepath.Join(r.dir, p.UID, t.name)
		if _, err := os.Lstat(to); err == nil {
			continue
		}
		if err := errors.Join(removeGhostsBelow(t.dir, t.dir), os.Rename(t.dir, to)); err != nil {
			return fmt.Errorf("taking the files of the standby of pod %s back: %w", p.Name, err)
		}
	}
	return nil
}

// admit returns an error if a standby couldn't be restored here, or if there is no room for it and the pod's files.
func (r *replicas) admit(ctx context.Context, c checkpoint.Checkpoint) error {
	var needs migrate.Facts
	if err := json.Unmarshal(c.Needs, &needs); err != nil {
		return fmt.Errorf("reading what the pod needs: %w", err)
	}
	if err := r.withinLimit(ctx, c, needs.UpperBytes); err != nil {
		return err
	}
	if len(c.Pages) > 0 {
		why, err := (destination{r.host}).noPages(ctx, needs)
		if err == nil && why != "" { // the next one comes with images
			err = errors.New(why)
		}
		if err != nil {
			return err
		}
	}
	if c.Since != "" {
		overgrown, err := r.overgrown(c.Pod.UID)
		if overgrown {
			err = fmt.Errorf("what has changed of the memory of pod %s takes too much room: it has to come anew", c.Pod.Name)
		}
		if err != nil {
			return err
		}
	}
	return r.makeRoom(c, needs.UpperBytes)
}

// makeRoom returns an error unless there is room for a standby, and for its replica to grow to so many bytes of files.
func (r *replicas) makeRoom(c checkpoint.Checkpoint, files int64) error {
	need := r.host.checkpoints.Lacks(c) + checkpoint.Spare
	if free, err := freeBytes(r.dir); err != nil || free >= need+files { // mostly, and then nothing has to be added up
		return err
	}
	had, _, err := diskUsage(filepath.Join(r.dir, c.Pod.UID))
	if err != nil {
		return err
	}
	memory, _, err := diskUsage(r.memoryDir(c.Pod.UID, ""))
	if err != nil {
		return err
	}
	if c.Since != "" { // else that gives way, too
		had -= memory
	}
	need += max(files-had, 0)
	if err := r.host.kept.makeRoom(need); err != nil {
		return err
	}
	free, err := freeBytes(r.dir)
	if err == nil && free < need {
		err = fmt.Errorf("%d MiB are free, and the standby of pod %s needs up to %d, of which %d stay free for others", free>>20, c.Pod.Name, need>>20, checkpoint.Spare>>20)
	}
	return err
}

// sweep removes what there is of pods that have no standby here any more. all are the checkpoints that there were a moment ago.
func (r *replicas) sweep(all []checkpoint.Checkpoint) error {
	dirs, err := os.ReadDir(r.dir)
	if err != nil {
		return err
	}
	for _, d := range dirs {
		if r.wanted(d.Name(), all) {
			continue
		}
		if err := r.removeUnlessWanted(d.Name()); err != nil {
			return err
		}
	}
	return nil
}

func (r *replicas) removeUnlessWanted(uid string) error {
	busy := r.of(uid)
	if !busy.TryLock() {
		return nil
	}
	defer busy.Unlock()
	all, err := r.host.checkpoints.List() // one may just have come
	if err != nil || r.wanted(uid, all) {
		return err
	}
	return os.RemoveAll(filepath.Join(r.dir, uid))
}

// wanted says whether there is a standby of a pod of another node among these.
func (r *replicas) wanted(uid string, all []checkpoint.Checkpoint) bool {
	return slices.ContainsFunc(all, func(c checkpoint.Checkpoint) bool { return c.Standby && c.Pod.UID == uid && c.Node != r.host.node })
}
