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
	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/fencing"
	"github.com/drover-mesh/drover/agent/internal/network"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/paging"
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
	Fence        *fencing.Enforcer
	PageReceiver *paging.Receiver
	Pagers       *paging.Pagers
	Router       *network.Router
	Log          *slog.Logger

	early earlyRestores
}

// Restore implements [migrate.Destination].
func (rs *Restorer) Restore(ctx context.Context, p migrate.Plan) (migrate.Restore, error) {
	dir := rs.Node.MoveDir(p.ID)
	var record driver.History
	if err := readJSON(filepath.Join(dir, "images", driver.HistoryImage), &record); err != nil {
		return nil, fmt.Errorf("reading the history of its containers: %w", err)
	}
	ahead := rs.early.take(p.ID)
	if !ahead.fits(record) {
		// What was ahead and is no use has not restored anything: it leaves no sockets, and the held packets may stay.
		if err := rs.dropEarly(ctx, p, ahead); err != nil {
			return nil, err
		}
		ahead = nil
	}
	if ahead == nil {
		if err := rs.endRestore(ctx, p); err != nil {
			return nil, err
		}
	}
	out, err := rs.begin(ctx, p, ahead, record)
	if err != nil {
		return nil, errors.Join(err, ahead.cancel(context.WithoutCancel(ctx)))
	}
	out.finish = func() error { return errors.Join(rs.Driver.Finish(p.Pod.UID), rs.removeSegments(p, record.IPC)) }
	out.allow = func(ctx context.Context) error {
		if _, err := rs.Pagers.Find(ctx, p.Pod.UID); err != nil { // it would read zeros; as yet it can go back
			return err
		}
		return rs.Fence.Await(ctx, p.Pod, fencing.LeaseWait)
	}
	return out, nil
}

// begin starts the restore, or continues the early one if there is one.
func (rs *Restorer) begin(ctx context.Context, p migrate.Plan, early *earlyRestore, history driver.History) (podRestore, error) {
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
	return rs.startRestore(ctx, p, staged, history.IPC)
}

// startRestore starts CRIU for each container. ipc is the one that brings the pod's System V objects.
func (rs *Restorer) startRestore(ctx context.Context, p migrate.Plan, r driver.Restore, ipc string) (podRestore, error) {
	var out podRestore
	dir, lazy := rs.Node.MoveDir(p.ID), p.Mode != migrate.StopCopy
	work := filepath.Join(dir, "restore")
	works, err := makeWorks(work, r)
	if err != nil {
		return out, err
	}
	for _, c := range r.Bundles() {
		out.names = append(out.names, c.Name)
	}
	if err := rs.page(ctx, p, &out, works); err != nil {
		return out, err
	}
	if err := writeOrder(work, r); err != nil {
		return out, err
	}
	if err := rs.fillMemory(p, r, works); err != nil {
		return out, err
	}
	if err := r.Bind(); err != nil {
		return out, err
	}
	for _, c := range r.Bundles() {
		o, err := rs.partOptions(ctx, dir, works, c, lazy)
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

// fillMemory brings the files that a pod has in memory. They are with the images of its first container.
func (rs *Restorer) fillMemory(p migrate.Plan, r driver.Restore, works map[string]string) error {
	first := r.Bundles()[0].Name
	return criu.UnpackTmpfs(filepath.Join(rs.Node.MoveDir(p.ID), "images", first), r.Tmpfs(), filepath.Join(works[first], paging.SharedDir))
}

// makeWorks makes the work directories of a restore, by container.
func makeWorks(work string, r driver.Restore) (map[string]string, error) {
	if err := disk.EmptyDirs(work); err != nil {
		return nil, err
	}
	works := map[string]string{}
	for _, c := range r.Bundles() {
		works[c.Name] = filepath.Join(work, c.Name)
		if err := disk.EmptyDirs(works[c.Name], filepath.Join(works[c.Name], paging.SharedDir)); err != nil {
			return nil, err
		}
	}
	return works, nil
}

// page starts the pager of a restore that is lazy.
func (rs *Restorer) page(ctx context.Context, p migrate.Plan, r *podRestore, works map[string]string) error {
	if p.Mode == migrate.StopCopy {
		return nil
	}
	r.check = func() error { return rs.PageReceiver.Verify(p, r.names) }
	if err := rs.PageReceiver.OfferShared(p, r.names, works); err != nil {
		return err
	}
	if err := rs.Pagers.Start(ctx, p.Pod.UID, works); err != nil {
		return err
	}
	if all, err := store.Complete(rs.Pagers.Dir(p.Pod.UID)); all || err != nil {
		return err
	}
	return rs.Pagers.Fetch(ctx, p) // CRIU may need missing pages already
}

func (rs *Restorer) partOptions(ctx context.Context, dir string, works map[string]string, c driver.Bundle, lazy bool) (criu.RestoreOptions, error) {
	o := criu.RestoreOptions{
		Images: filepath.Join(dir, "images", c.Name), Work: works[c.Name], Gate: c.Gate, Command: c.Command, Env: c.Env,
		MonitorPid: c.MonitorPid, CRIUConfig: c.CRIUConfig, Cgroup: c.Cgroup, RuntimeLog: c.RuntimeLog, Mounts: c.Mounts,
		ReadOnly: c.ReadOnly, Lazy: lazy,
	}
	if !lazy {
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
	if f.SharedMemory {
		o.Shared = filepath.Join(works[c.Name], paging.SharedDir)
	}
	return o, err
}

// Gated says whether the pod that comes to here by a move has not been let run: its containers may wait for that. "" is no move.
func (rs *Restorer) Gated(move string) bool {
	if move == "" {
		return false
	}
	r, err := openRestore(rs.Node.MoveDir(move))
	return err != nil || len(r.parts) == 0 || !r.parts[0].Ran()
}

// Cancel implements [migrate.Destination].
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

// killFenced kills what was restored and never ran, if the fence has it: when an agent dies and its host's lease ends before there is another one. It
// couldn't end otherwise.
func (rs *Restorer) killFenced(p migrate.Plan, r podRestore) error {
	if len(r.parts) == 0 || r.parts[0].Ran() {
		return nil
	}
	return rs.Driver.KillFenced(p.Pod.UID)
}

// endRestore ends what an earlier agent may have begun.
func (rs *Restorer) endRestore(ctx context.Context, p migrate.Plan) error {
	if _, err := os.Stat(filepath.Join(rs.Node.MoveDir(p.ID), "restore")); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := rs.Cancel(ctx, p); err != nil {
		return err
	}
	// Sockets that outlive their killed pod in a network namespace keep its addresses from the next restore there; System V objects keep their ids, files their room, and ghosts their names.
	return errors.Join(rs.Router.RemovePod(ctx, p.Pod.UID), rs.Driver.Reset(ctx, p.Pod))
}

// removeSegments removes again what a pod had removed while it was attached to it, as it is once more. Else that would never end. holder is the
// container that has brought them.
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
