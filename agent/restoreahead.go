package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pod"
)

// readyWithin bounds how long a move waits for what is started ahead: without it the pod stands still for that much longer.
const readyWithin = 5 * time.Second

// beginWithin bounds how long a source waits for CRIU to start here, before it freezes the pod all the same.
const beginWithin = 500 * time.Millisecond

// ahead are the restores that wait for their checkpoints, by move.
type ahead struct {
	mu   sync.Mutex
	open map[string]*aheadRestore // nil: it was tried, and there is none
}

// aheadRestore is the restore of a pod that still runs at its source.
type aheadRestore struct {
	pod   pod.Restore
	parts []*criu.Ready // one for each of its containers
	begun chan struct{} // gets one for each whose CRIU was started, or won't be
}

func newAhead() *ahead { return &ahead{open: map[string]*aheadRestore{}} }

// try says whether the restore of a move is to be started ahead. It is tried once.
func (a *ahead) try(move string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, tried := a.open[move]
	if !tried {
		a.open[move] = nil
	}
	return !tried
}

func (a *ahead) put(move string, r *aheadRestore) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[move] = r
}

// of returns the restore of a move, nil if there is none.
func (a *ahead) of(move string) *aheadRestore {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.open[move]
}

// take returns the restore of a move, nil if there is none, which is then nobody else's.
func (a *ahead) take(move string) *aheadRestore {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.open[move]
	delete(a.open, move)
	return r
}

// begin starts CRIU for a container, of which a first image has come.
func (a *ahead) begin(ctx context.Context, move, container string) error {
	r := a.of(move)
	if r == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	for i, c := range r.pod.Containers {
		if c.Name == container {
			defer r.done()
			return r.parts[i].Begin(ctx)
		}
	}
	return nil
}

// expect notes which containers are dumped: of the others no first image comes.
func (a *ahead) expect(move string, record pod.Record) {
	r := a.of(move)
	if r == nil {
		return
	}
	for _, c := range r.pod.Containers {
		if !slices.ContainsFunc(record.Containers, func(of pod.ContainerRecord) bool { return of.Name == c.Name && of.Live }) {
			r.done()
		}
	}
}

// done says that one part less is to be waited for.
func (r *aheadRestore) done() {
	select {
	case r.begun <- struct{}{}:
	default:
	}
}

// Ready implements [migrate.Destination].
func (d destination) Ready(ctx context.Context, p migrate.Plan) {
	r := d.ahead.of(p.ID)
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()
	for range r.parts {
		select {
		case <-r.begun:
		case <-ctx.Done():
		}
	}
}

// cancel ends what waits for the checkpoint of a move. Idempotent.
func (a *ahead) cancel(ctx context.Context, move string) error { return a.take(move).cancel(ctx) }

// cancel leaves no process.
func (r *aheadRestore) cancel(ctx context.Context) error {
	if r == nil {
		return nil
	}
	var errs []error
	for _, p := range r.parts {
		errs = append(errs, p.Cancel(ctx))
	}
	return errors.Join(errs...)
}

// fits says whether it is what a pod with that history needs, and still there.
func (r *aheadRestore) fits(record pod.Record) bool {
	if r == nil {
		return false
	}
	at := 0
	for _, c := range record.Containers {
		if !c.Live {
			continue
		}
		if at == len(r.parts) || r.pod.Containers[at].Name != c.Name || !r.parts[at].Waits() {
			return false
		}
		at++
	}
	return at == len(r.parts)
}

// dropAhead ends what waits and won't be needed, and what it has made.
func (d destination) dropAhead(ctx context.Context, p migrate.Plan, r *aheadRestore) error {
	if r == nil {
		return nil
	}
	if err := r.cancel(ctx); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(d.moveDir(p.ID), "restore"))
}

// startAhead starts what of a restore can be started while the pod runs at its source: its monitors and runtimes. A pod can be restored
// without it, later by as long as they take to start.
func (d destination) startAhead(ctx context.Context, p migrate.Plan) {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	r, err := d.readyRestore(ctx, p)
	if err != nil {
		d.log.Warn("a pod's restore starts only when it has come", "pod", p.Pod.Name, "move", p.ID, "err", err)
		return
	}
	d.ahead.put(p.ID, r)
}

func (d destination) readyRestore(ctx context.Context, p migrate.Plan) (out *aheadRestore, err error) {
	netns, err := d.router.Prepare(ctx, p.Pod, true)
	if err != nil {
		return nil, err
	}
	s, err := d.specOn(ctx, p.Pod, netns, d.layers.Prepare)
	if err != nil {
		return nil, err
	}
	r, possible, err := d.runtime.RestoreAhead(ctx, s)
	if err != nil || !possible {
		return nil, err
	}
	dir, work := d.moveDir(p.ID), filepath.Join(d.moveDir(p.ID), "restore")
	works, err := makeWorks(work, r)
	if err != nil {
		return nil, err
	}
	if err := writeOrder(work, r); err != nil {
		return nil, err
	}
	out = &aheadRestore{pod: r, begun: make(chan struct{}, len(r.Containers))}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.dropAhead(context.WithoutCancel(ctx), p, out))
		}
	}()
	for _, c := range r.Containers {
		o, err := d.partOptions(ctx, dir, works, c, p.Mode != migrate.StopCopy)
		if err == nil {
			err = d.readyPart(ctx, p, out, c, o)
		}
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	return out, nil
}

// readyPart starts what of the restore of one container can be. Its files are still to come, and overlayfs forbids changes below a mounted
// overlay: so the runtime finds an empty file system, makes in that what mounts stand on, and the container's own takes the place later.
func (d destination) readyPart(ctx context.Context, p migrate.Plan, out *aheadRestore, c pod.ContainerRestore, o criu.RestoreOptions) (err error) {
	if err := unix.Mount("tmpfs", c.Root, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0755"); err != nil {
		return fmt.Errorf("mounting a tmpfs at %s: %w", c.Root, err)
	}
	defer func() { err = errors.Join(err, d.layers.Unmount(rootID(p.Pod.UID, c.Name))) }()
	part, err := criu.ReadyRestore(ctx, o)
	if err != nil {
		return err
	}
	out.parts = append(out.parts, part)
	if err := unix.Unmount(c.Bound, unix.UMOUNT_NOFOLLOW); err != nil {
		return fmt.Errorf("unmounting %s: %w", c.Bound, err)
	}
	return nil
}

// mountRoots mounts the root file systems of a pod, whose files are whole now: overlayfs forbids changes below a mounted overlay.
func (d destination) mountRoots(ctx context.Context, p migrate.Plan) error {
	for _, c := range p.Pod.Containers {
		if _, err := d.layers.Mount(ctx, rootID(p.Pod.UID, c.Name), c.Layers); err != nil {
			return err
		}
	}
	return nil
}

// startReady has what waits go on with the checkpoint, which is there. ipc is the container that brings the pod's System V objects.
func (d destination) startReady(ctx context.Context, p migrate.Plan, ahead *aheadRestore, record pod.Record) (restore, error) {
	var out restore
	if err := d.runtime.Recall(p.Pod.UID, record); err != nil {
		return out, err
	}
	works := map[string]string{}
	for _, c := range ahead.pod.Containers {
		out.names = append(out.names, c.Name)
		works[c.Name] = filepath.Join(d.moveDir(p.ID), "restore", c.Name)
	}
	var g errgroup.Group
	g.Go(func() error { return d.page(ctx, p, &out, works) })
	g.Go(func() error { return d.mountRoots(ctx, p) })
	if err := g.Wait(); err != nil {
		return out, err
	}
	if err := d.fillMemory(p, ahead.pod, works); err != nil {
		return out, err
	}
	for i, c := range ahead.pod.Containers {
		if err := unix.Mount(c.Root, c.Bound, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return out, fmt.Errorf("container %s: binding its root file system: %w", c.Name, err)
		}
		part, err := ahead.parts[i].Start(ctx, c.Name != record.IPC)
		if err != nil {
			return out, fmt.Errorf("container %s: %w", c.Name, err)
		}
		out.parts = append(out.parts, part)
	}
	return out, nil
}
