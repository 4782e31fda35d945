package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/durable"
)

// restore is the restore of a pod: one of CRIU's for each container, in an order that is the same whoever looks.
//
// The pod has run as soon as its first container has: that one is let go first, and the others only once it is seen to
// run. So whoever finds it waiting may destroy all, and whoever finds that it ran lets the others follow.
type restore struct {
	parts []*criu.Restore
	names []string
	mend  func() error // what CRIU has left undone, once it has restored all
	check func() error // that their memory is all there; nil if it is in the images
	// allow returns nil once the pod may run here, by its node's lease.
	allow func(ctx context.Context) error
}

// orderImage says in which order the containers are let go.
const orderImage = "order.json"

// Restore implements [migrate.Destination].
func (d destination) Restore(ctx context.Context, p migrate.Plan) (migrate.Restore, error) {
	dir := d.moveDir(p.ID)
	var record pod.Record
	if err := readJSON(filepath.Join(dir, "images", recordImage), &record); err != nil {
		return nil, fmt.Errorf("reading the history of its containers: %w", err)
	}
	ahead := d.ahead.take(p.ID)
	if !ahead.fits(record) {
		// What was ahead and is no use has not restored anything: it leaves no sockets, and the held packets may stay.
		if err := d.dropAhead(ctx, p, ahead); err != nil {
			return nil, err
		}
		ahead = nil
	}
	if ahead == nil {
		if err := d.endRestore(ctx, p); err != nil {
			return nil, err
		}
	}
	out, err := d.restore(ctx, p, ahead, record)
	if err != nil {
		return nil, errors.Join(err, ahead.cancel(context.WithoutCancel(ctx)))
	}
	out.mend = func() error { return errors.Join(d.runtime.OwnStreams(p.Pod.UID), d.removeSegments(p, record.IPC)) }
	out.allow = func(ctx context.Context) error {
		if _, err := d.pagers.find(ctx, p.Pod.UID); err != nil { // it would read zeros; as yet it can go back
			return err
		}
		return d.fenced.await(ctx, p.Pod, leaseWait)
	}
	return out, nil
}

// restore begins the restore, by what has been started ahead unless that is nil.
func (d destination) restore(ctx context.Context, p migrate.Plan, ahead *aheadRestore, record pod.Record) (restore, error) {
	if ahead != nil {
		return d.startReady(ctx, p, ahead, record)
	}
	// The files are whole now: overlayfs forbids changes below a mounted overlay.
	netns, err := d.router.Prepare(ctx, p.Pod, true)
	if err != nil {
		return restore{}, err
	}
	s, err := d.spec(ctx, p.Pod, netns)
	if err != nil {
		return restore{}, err
	}
	r, err := d.runtime.Restore(ctx, s, record)
	if err != nil {
		return restore{}, err
	}
	return d.startRestore(ctx, p, r, record.IPC)
}

// startRestore starts CRIU for each container. ipc is the one that brings the pod's System V objects.
func (d destination) startRestore(ctx context.Context, p migrate.Plan, r pod.Restore, ipc string) (restore, error) {
	var out restore
	dir, lazy := d.moveDir(p.ID), p.Mode != migrate.StopCopy
	work := filepath.Join(dir, "restore")
	works, err := makeWorks(work, r)
	if err != nil {
		return out, err
	}
	for _, c := range r.Containers {
		out.names = append(out.names, c.Name)
	}
	if err := d.page(ctx, p, &out, works); err != nil {
		return out, err
	}
	if err := writeOrder(work, r); err != nil {
		return out, err
	}
	if err := d.fillMemory(p, r, works); err != nil {
		return out, err
	}
	if err := d.runtime.BindSubPaths(r); err != nil {
		return out, err
	}
	for _, c := range r.Containers {
		o, err := d.partOptions(ctx, dir, works, c, lazy)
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
func (d destination) fillMemory(p migrate.Plan, r pod.Restore, works map[string]string) error {
	first := r.Containers[0].Name
	return criu.UnpackTmpfs(filepath.Join(d.moveDir(p.ID), "images", first), r.Memory, filepath.Join(works[first], sharedDir))
}

// makeWorks makes the work directories of a restore, by container.
func makeWorks(work string, r pod.Restore) (map[string]string, error) {
	if err := freshDirs(work); err != nil {
		return nil, err
	}
	works := map[string]string{}
	for _, c := range r.Containers {
		works[c.Name] = filepath.Join(work, c.Name)
		if err := freshDirs(works[c.Name], filepath.Join(works[c.Name], sharedDir)); err != nil {
			return nil, err
		}
	}
	return works, nil
}

// writeOrder writes down in which order the containers are let go.
func writeOrder(work string, r pod.Restore) error {
	var names []string
	for _, c := range r.Containers {
		names = append(names, c.Name)
	}
	order, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(work, orderImage), order, 0o600)
}

// page starts the pager of a restore that is lazy.
func (d destination) page(ctx context.Context, p migrate.Plan, r *restore, works map[string]string) error {
	if p.Mode == migrate.StopCopy {
		return nil
	}
	r.check = func() error { return d.checkLazy(p, r.names) }
	if err := d.offerShared(p, r.names, works); err != nil {
		return err
	}
	if err := d.pagers.start(ctx, p.Pod.UID, works); err != nil {
		return err
	}
	if all, err := store.Complete(d.pagers.dir(p.Pod.UID)); all || err != nil {
		return err
	}
	_, err := d.pagers.borrow(ctx, p) // of what is missing CRIU may want some already
	return err
}

func (d destination) partOptions(ctx context.Context, dir string, works map[string]string, c pod.ContainerRestore, lazy bool) (criu.RestoreOptions, error) {
	o := criu.RestoreOptions{
		Images: filepath.Join(dir, "images", c.Name), Work: works[c.Name], Gate: c.Gate, Command: c.Command, Env: c.Env,
		MonitorPid: c.MonitorPid, CRIUConfig: c.CRIUConfig, Cgroup: c.Freezer.Path(), RuntimeLog: c.RuntimeLog, Mounts: c.Mounts,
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
		small, err := program("small-pages")
		if err != nil {
			return o, err
		}
		o.Command = slices.Concat(small, c.Command)
	}
	f, err := d.features(ctx)
	if f.SharedMemory {
		o.Shared = filepath.Join(works[c.Name], sharedDir)
	}
	return o, err
}

// openRestore finds the restore that an earlier agent has begun in that directory of a move: all of it that was started, in
// its order. Without one it has no parts.
func openRestore(dir string) (restore, error) {
	var out restore
	work := filepath.Join(dir, "restore")
	err := readJSON(filepath.Join(work, orderImage), &out.names)
	if errors.Is(err, os.ErrNotExist) {
		return out, nil
	}
	if err != nil {
		return out, err
	}
	for i, name := range out.names {
		part, err := criu.OpenRestore(filepath.Join(work, name))
		if errors.Is(err, os.ErrNotExist) { // nor any after it
			out.names = out.names[:i]
			return out, nil
		}
		if err != nil {
			return out, err
		}
		out.parts = append(out.parts, part)
	}
	return out, nil
}

// gated says whether the pod that comes to here by a move has not been let run: its containers may wait for that. "" is no move.
func (h *host) gated(move string) bool {
	if move == "" {
		return false
	}
	r, err := openRestore(h.moveDir(move))
	return err != nil || len(r.parts) == 0 || !r.parts[0].Ran()
}

func readJSON(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// each does something for every part at once.
func (r restore) each(do func(*criu.Restore) error) error {
	var g errgroup.Group
	for i, p := range r.parts {
		g.Go(func() error {
			err := do(p)
			if err != nil && len(r.parts) > 1 {
				err = fmt.Errorf("container %s: %w", r.names[i], err)
			}
			return err
		})
	}
	return g.Wait()
}

// Wait implements [migrate.Restore].
func (r restore) Wait(ctx context.Context) error {
	checked := make(chan error, 1)
	go func() {
		if r.check == nil {
			checked <- nil
			return
		}
		checked <- r.check()
	}()
	if err := errors.Join(r.each(func(p *criu.Restore) error { return p.Restored(ctx) }), <-checked); err != nil {
		return err
	}
	return r.mend()
}

// Resume implements [migrate.Restore].
func (r restore) Resume(ctx context.Context) error {
	if r.allow != nil { // what an earlier agent has resumed ran already
		if err := r.allow(ctx); err != nil {
			return err
		}
	}
	if err := r.parts[0].Resume(ctx); err != nil {
		return err
	}
	return restore{parts: r.parts[1:], names: r.names[1:]}.each(func(p *criu.Restore) error { return p.Resume(ctx) })
}

// cancel destroys what was restored, or finishes what had begun to run: then the error is criu.ErrRan.
func (r restore) cancel(ctx context.Context) error {
	for i, p := range r.parts {
		err := p.Cancel(ctx)
		if i == 0 && errors.Is(err, criu.ErrRan) {
			return errors.Join(err, r.Resume(ctx))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// destroy ends what was restored and does not run. What runs is left to who removes the pod.
func (r restore) destroy(ctx context.Context) error {
	for _, p := range r.parts {
		if err := p.Cancel(ctx); err != nil && !errors.Is(err, criu.ErrRan) {
			return err
		}
	}
	return nil
}

// Cancel implements [migrate.Destination].
func (d destination) Cancel(ctx context.Context, p migrate.Plan) error {
	if err := d.ahead.cancel(ctx, p.ID); err != nil {
		return err
	}
	r, err := openRestore(d.moveDir(p.ID))
	if err != nil {
		return err
	}
	if err := d.killFenced(p, r); err != nil {
		return err
	}
	if err := r.cancel(ctx); errors.Is(err, criu.ErrRan) {
		return fmt.Errorf("%w: %w", migrate.ErrRan, err)
	} else if err != nil {
		return err
	}
	return errors.Join(d.pagers.cancel(ctx, p.Pod.UID), d.stores.close(p.ID))
}

// killFenced kills what was restored and never ran, if the fence has it: when an agent dies and its host's lease ends before there is another one. It
// couldn't end otherwise.
func (d destination) killFenced(p migrate.Plan, r restore) error {
	if len(r.parts) == 0 || r.parts[0].Ran() {
		return nil
	}
	return d.runtime.KillFenced(p.Pod.UID)
}

// endRestore ends what an earlier agent may have begun.
func (d destination) endRestore(ctx context.Context, p migrate.Plan) error {
	if _, err := os.Stat(filepath.Join(d.moveDir(p.ID), "restore")); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := d.Cancel(ctx, p); err != nil {
		return err
	}
	// Sockets that outlive their killed pod in a network namespace keep its addresses from the next restore there; System V objects keep their ids, files their room, and ghosts their names.
	return errors.Join(d.router.RemovePod(ctx, p.Pod.UID), d.runtime.RemoveShared(p.Pod.UID), d.removeGhosts(ctx, p.Pod))
}
