package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/custody/fencing"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pipeline/confine"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/internal/transfer/sharing"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/internal/transfer/subpath"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/agent/pager/sysv"
)

// podDriver is what this package needs of the pod driver.
type podDriver interface {
	driver.Inspector
	driver.PodFreezer
	driver.Restorer
}

// Restorer restores pods on this node with CRIU, and holds them until they may resume.
type Restorer struct {
	Driver       podDriver
	Node         *node.Node
	Backlog      *backlog.Reader
	Fence        *fencing.Enforcer
	PageReceiver *paging.Receiver
	Pagers       *paging.Pagers
	Router       *routing.Router
	Sharing      *sharing.Volumes
	Log          *slog.Logger

	early earlyRestores
}

// Restore starts to restore a pod from the images of a move. The pod does not run until the result is resumed.
func (rs *Restorer) Restore(ctx context.Context, p migrate.Plan) (migrate.Restore, error) {
	dir := rs.Node.MoveDir(p.ID)
	history, err := ReadHistory(filepath.Join(dir, "images"))
	if err != nil {
		return nil, err
	}
	for _, c := range history.Containers {
		if c.Live && p.Terms.Restart {
			if err := criu.LeaveStopped(filepath.Join(dir, "images", filepath.Base(c.Name))); err != nil {
				return nil, err
			}
		}
	}
	early := rs.early.take(p.ID)
	if !early.matches(history) {
		// An unused early restore has restored nothing. It leaves no sockets, so the held packets can stay.
		if err := rs.dropEarly(ctx, p, early); err != nil {
			return nil, err
		}
		early = nil
	}
	if early == nil {
		if err := rs.endRestore(ctx, p); err != nil {
			return nil, err
		}
	}
	out, err := rs.begin(ctx, p, early, history)
	if err != nil {
		out.sockets.Close()
		return nil, errors.Join(err, out.subPaths.Finish(), early.cancel(context.WithoutCancel(ctx)))
	}
	out.finish = func() error {
		if err := errors.Join(rs.Driver.Finish(p.Pod.UID), rs.removeSegments(p, history.IPC)); err != nil {
			return err
		}
		return rs.Router.RequeueOwn(ctx, p.Pod.UID, filepath.Join(dir, "images"), func() []int { return process.IDs(rs.Driver, p.Pod) })
	}
	out.allow = func(ctx context.Context) error {
		if _, err := rs.Pagers.Find(ctx, p.Pod.UID); err != nil { // without its pager the pod would read zeros; the move can still be undone
			return err
		}
		return rs.Fence.Await(ctx, p.Pod, fencing.LeaseWait)
	}
	return out, nil
}

// begin starts the restore, or continues the early one if there is one.
func (rs *Restorer) begin(ctx context.Context, p migrate.Plan, early *earlyRestore, history driver.History) (podRestore, error) {
	if err := rs.Sharing.Meet(ctx, p.ID, sharing.Received); err != nil {
		return podRestore{}, err
	}
	if early != nil {
		return rs.continueEarly(ctx, p, early, history)
	}
	netns, err := rs.Router.Prepare(ctx, p.Pod, true)
	if err != nil {
		return podRestore{}, err
	}
	staged, err := rs.Driver.Stage(ctx, p.Pod, netns, history)
	if err != nil {
		return podRestore{}, err
	}
	return rs.startRestore(ctx, p, staged, netns, history.IPC)
}

// startRestore starts CRIU for each container. ipc names the container whose images hold the pod's System V objects.
func (rs *Restorer) startRestore(ctx context.Context, p migrate.Plan, r driver.Restore, netns, ipc string) (podRestore, error) {
	var out podRestore
	work := filepath.Join(rs.Node.MoveDir(p.ID), "restore")
	workDirs, err := makeWorkDirs(work, r)
	if err != nil {
		return out, err
	}
	for _, c := range r.Bundles() {
		out.names = append(out.names, c.Name)
	}
	if err := rs.startPager(ctx, p, &out, workDirs); err != nil {
		return out, err
	}
	if err := writeOrder(work, r); err != nil {
		return out, err
	}
	if err := rs.unpackTmpfs(p, r, workDirs); err != nil {
		return out, err
	}
	if out.subPaths, err = rs.bind(p, r); err != nil {
		return out, err
	}
	if out.sockets, err = rs.prepareSockets(ctx, p, r, netns, workDirs); err != nil {
		return out, err
	}
	for _, c := range r.Bundles() {
		o, err := rs.containerOptions(ctx, p, workDirs, c)
		if err != nil {
			return out, err
		}
		o.LeaveIPC = c.Name != ipc
		part, err := criu.StartRestore(ctx, o)
		if err != nil {
			return out, fmt.Errorf("container %s: %w", c.Name, err)
		}
		out.parts = append(out.parts, part)
	}
	return out, nil
}

// bind makes the last mounts of a restore.
func (rs *Restorer) bind(p migrate.Plan, r driver.Restore) (*subpath.Restore, error) {
	subPaths, err := subpath.Load(filepath.Join(rs.Node.MoveDir(p.ID), "images"))
	if err != nil {
		return nil, err
	}
	return subPaths, r.Bind(subPaths.Bind)
}

// prepareSockets prepares the connections within the pod, which the CRIU of one container can't restore.
func (rs *Restorer) prepareSockets(ctx context.Context, p migrate.Plan, r driver.Restore, netns string, workDirs map[string]string) (*sockets.Restore, error) {
	features, err := rs.Node.Features(ctx)
	if err != nil {
		return nil, err
	}
	pod := sockets.Pod{NetNS: netns}
	for _, c := range r.Bundles() {
		images := filepath.Join(rs.Node.MoveDir(p.ID), "images", c.Name)
		pod.Containers = append(pod.Containers, sockets.Container{Name: c.Name, Images: images, Work: workDirs[c.Name], Cgroup: c.Cgroup})
	}
	return sockets.Prepare(ctx, pod, preserve.Supported(features.HasPatch).Has(preserve.SidecarSockets), rs.Backlog)
}

// unpackTmpfs restores the pod's tmpfs files, which are stored with the images of its first container.
func (rs *Restorer) unpackTmpfs(p migrate.Plan, r driver.Restore, workDirs map[string]string) error {
	first := r.Bundles()[0].Name
	return criu.UnpackTmpfs(filepath.Join(rs.Node.MoveDir(p.ID), "images", first), r.Tmpfs(), filepath.Join(workDirs[first], paging.SharedDir))
}

// makeWorkDirs creates the work directories of a restore, and returns them by container.
func makeWorkDirs(work string, r driver.Restore) (map[string]string, error) {
	if err := disk.EmptyDirs(work); err != nil {
		return nil, err
	}
	workDirs := map[string]string{}
	for _, c := range r.Bundles() {
		workDirs[c.Name] = filepath.Join(work, c.Name)
		if err := disk.EmptyDirs(workDirs[c.Name], filepath.Join(workDirs[c.Name], paging.SharedDir)); err != nil {
			return nil, err
		}
	}
	return workDirs, nil
}

// startPager starts the pager if the restore is lazy.
func (rs *Restorer) startPager(ctx context.Context, p migrate.Plan, r *podRestore, workDirs map[string]string) error {
	if p.Mode == migrate.StopCopy {
		return nil
	}
	r.check = func() error { return rs.PageReceiver.Verify(p, r.names) }
	if err := rs.PageReceiver.OfferShared(p, r.names, workDirs); err != nil {
		return err
	}
	if err := rs.Pagers.Start(ctx, p.Pod.UID, workDirs); err != nil {
		return err
	}
	if all, err := store.Complete(rs.Pagers.Dir(p.Pod.UID)); all || err != nil {
		return err
	}
	return rs.Pagers.Fetch(ctx, p) // CRIU may need missing pages already
}

// containerOptions returns the options for the CRIU restore of one container.
func (rs *Restorer) containerOptions(ctx context.Context, p migrate.Plan, workDirs map[string]string, c driver.Bundle) (criu.RestoreOptions, error) {
	o := criu.RestoreOptions{
		Images: filepath.Join(rs.Node.MoveDir(p.ID), "images", c.Name), Work: workDirs[c.Name], Gate: c.Gate, Command: c.Command, Env: c.Env,
		MonitorPid: c.MonitorPid, CRIUConfig: c.CRIUConfig, Cgroup: c.Cgroup, RuntimeLog: c.RuntimeLog, Mounts: c.Mounts,
		ReadOnly: c.ReadOnly, KeepCgroup: c.KeepCgroup, Lazy: p.Mode != migrate.StopCopy,
	}
	confined, err := confine.Read(c.Config, confine.Profiles)
	if err != nil {
		return o, err
	}
	confined.Unconfining = p.Unconfining
	if o.Confine = confined.Admit; p.Source == p.Target {
		o.Confine = confined.Relabel
	}
	if !o.Lazy {
		return o, nil
	}
	forAll, err := criu.HugePagesForAll()
	if err != nil {
		return o, err
	}
	if forAll {
		small, err := node.Command("small-pages")
		if err != nil {
			return o, err
		}
		o.Command = slices.Concat(small, c.Command)
	}
	f, err := rs.Node.Features(ctx)
	if o.Features = f; f.SharedMemory {
		o.Shared = filepath.Join(workDirs[c.Name], paging.SharedDir)
	}
	return o, err
}

// Gated reports whether the pod of an incoming move has not been resumed yet. It returns false if move is empty.
func (rs *Restorer) Gated(move string) bool {
	if move == "" {
		return false
	}
	r, err := openRestore(rs.Node.MoveDir(move))
	return err != nil || len(r.parts) == 0 || !r.parts[0].Ran()
}

// Cancel undoes the restore of a move. If the pod has already run, the error wraps [migrate.ErrRan].
func (rs *Restorer) Cancel(ctx context.Context, p migrate.Plan) error {
	if err := rs.early.cancel(ctx, p.ID); err != nil {
		return err
	}
	r, err := openRestore(rs.Node.MoveDir(p.ID))
	if err != nil {
		return err
	}
	if err := rs.killFenced(p, r); err != nil {
		return err
	}
	if err := r.cancel(ctx); errors.Is(err, criu.ErrRan) {
		return fmt.Errorf("%w: %w", migrate.ErrRan, err)
	} else if err != nil {
		return err
	}
	return errors.Join(rs.Pagers.Cancel(ctx, p.Pod.UID), rs.PageReceiver.Close(p.ID))
}

// Destroy ends the containers of a restore that have not run. Those that have run are left to the pod's removal.
func (rs *Restorer) Destroy(ctx context.Context, p migrate.Plan) error {
	if err := rs.early.cancel(ctx, p.ID); err != nil {
		return err
	}
	r, err := openRestore(rs.Node.MoveDir(p.ID))
	if err != nil {
		return err
	}
	if err := rs.killFenced(p, r); err != nil {
		return err
	}
	return r.destroy(ctx)
}

// killFenced kills a restored pod that never ran, if the fence has frozen it. That happens when the agent dies and the lease
// expires before it restarts. The frozen processes could not exit otherwise.
func (rs *Restorer) killFenced(p migrate.Plan, r podRestore) error {
	if len(r.parts) == 0 || r.parts[0].Ran() {
		return nil
	}
	return rs.Driver.KillFenced(p.Pod.UID)
}

// endRestore undoes any restore that an earlier agent started for this move.
func (rs *Restorer) endRestore(ctx context.Context, p migrate.Plan) error {
	if _, err := os.Stat(filepath.Join(rs.Node.MoveDir(p.ID), "restore")); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := rs.Cancel(ctx, p); err != nil {
		return err
	}
	// Leftovers of the killed pod would break the next restore: sockets keep their addresses, System V objects their ids, files
	// their space, and ghost files their names.
	return errors.Join(rs.Router.RemovePod(ctx, p.Pod.UID), rs.Driver.Reset(ctx, p.Pod))
}

// removeSegments marks System V segments for removal again, if the pod had removed them while still attached. Otherwise they
// would never be freed. holder names the container whose images hold them.
func (rs *Restorer) removeSegments(p migrate.Plan, holder string) error {
	ids, err := criu.RemovedSegments(filepath.Join(rs.Node.MoveDir(p.ID), "images", holder))
	if len(ids) == 0 || err != nil {
		return err
	}
	in, err := sysv.Open(rs.Driver.IPC(p.Pod.UID))
	if err != nil {
		return err
	}
	defer in.Close()
	for _, id := range ids {
		if err := in.Remove(id); err != nil {
			return err
		}
	}
	return nil
}
