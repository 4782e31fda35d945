package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/migrate"
)

// readyWithin bounds how long a move waits for what is started ahead: without it the pod stands still for that much longer.
const readyWithin = 5 * time.Second

// beginWithin bounds how long a source waits for CRIU to start here, before it freezes the pod all the same.
const beginWithin = 500 * time.Millisecond

// earlyRestores are the restores that wait for their checkpoints, by move.
type earlyRestores struct {
	mu   sync.Mutex
	open map[string]*earlyRestore // nil: it was tried, and there is none
}

// earlyRestore is the restore of a pod that still runs at its source.
type earlyRestore struct {
	pod   driver.EarlyRestore
	parts []*criu.Ready // one for each of its containers
	begun chan struct{} // gets one for each whose CRIU was started, or won't be
}

// try says whether the restore of a move is to be started ahead. It is tried once.
func (a *earlyRestores) try(move string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, tried := a.open[move]
	if !tried {
		if a.open == nil {
			a.open = map[string]*earlyRestore{}
		}
		a.open[move] = nil
	}
	return !tried
}

func (a *earlyRestores) put(move string, r *earlyRestore) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil {
		a.open = map[string]*earlyRestore{}
	}
	a.open[move] = r
}

// of returns the restore of a move, nil if there is none.
func (a *earlyRestores) of(move string) *earlyRestore {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.open[move]
}

// take returns the restore of a move, nil if there is none, which is then nobody else's.
func (a *earlyRestores) take(move string) *earlyRestore {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.open[move]
	delete(a.open, move)
	return r
}

// begin starts CRIU for a container, of which a first image has come.
func (a *earlyRestores) begin(ctx context.Context, move, container string) error {
	r := a.of(move)
	if r == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	for i, c := range r.pod.Bundles() {
		if c.Name == container {
			defer r.done()
			return r.parts[i].Begin(ctx)
		}
	}
	return nil
}

// expect notes which containers are dumped: of the others no first image comes.
func (a *earlyRestores) expect(move string, record driver.History) {
	r := a.of(move)
	if r == nil {
		return
	}
	for _, c := range r.pod.Bundles() {
		if !slices.ContainsFunc(record.Containers, func(of driver.ContainerHistory) bool { return of.Name == c.Name && of.Live }) {
			r.done()
		}
	}
}

// done says that one part less is to be waited for.
func (r *earlyRestore) done() {
	select {
	case r.begun <- struct{}{}:
	default:
	}
}

// Ready implements [migrate.Destination].
func (rs *Restorer) Ready(ctx context.Context, p migrate.Plan) {
	r := rs.early.of(p.ID)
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
func (a *earlyRestores) cancel(ctx context.Context, move string) error {
	return a.take(move).cancel(ctx)
}

// cancel leaves no process.
func (r *earlyRestore) cancel(ctx context.Context) error {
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
func (r *earlyRestore) fits(record driver.History) bool {
	if r == nil {
		return false
	}
	at := 0
	for _, c := range record.Containers {
		if !c.Live {
			continue
		}
		if at == len(r.parts) || r.pod.Bundles()[at].Name != c.Name || !r.parts[at].Waits() {
			return false
		}
		at++
	}
	return at == len(r.parts)
}

// dropEarly ends what waits and won't be needed, and what it has made.
func (rs *Restorer) dropEarly(ctx context.Context, p migrate.Plan, r *earlyRestore) error {
	if r == nil {
		return nil
	}
	if err := r.cancel(ctx); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(rs.Node.MoveDir(p.ID), "restore"))
}

// startEarly starts what of a restore can be started while the pod runs at its source: its monitors and runtimes. A pod can be restored
// without it, later by as long as they take to start.
func (rs *Restorer) startEarly(ctx context.Context, p migrate.Plan) {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	r, err := rs.launchEarly(ctx, p)
	if err != nil {
		rs.Log.Warn("a pod's restore starts only when it has come", "pod", p.Pod.Name, "move", p.ID, "err", err)
		return
	}
	rs.early.put(p.ID, r)
}

func (rs *Restorer) launchEarly(ctx context.Context, p migrate.Plan) (out *earlyRestore, err error) {
	netns, err := rs.Router.Prepare(ctx, p.Pod, true)
	if err != nil {
		return nil, err
	}
	r, err := rs.Driver.StageEarly(ctx, p.Pod, netns)
	if err != nil || r == nil {
		return nil, err
	}
	dir, work := rs.Node.MoveDir(p.ID), filepath.Join(rs.Node.MoveDir(p.ID), "restore")
	works, err := makeWorks(work, r)
	if err != nil {
		return nil, err
	}
	if err := writeOrder(work, r); err != nil {
		return nil, err
	}
	out = &earlyRestore{pod: r, begun: make(chan struct{}, len(r.Bundles()))}
	defer func() {
		if err != nil {
			err = errors.Join(err, rs.dropEarly(context.WithoutCancel(ctx), p, out))
		}
	}()
	for _, c := range r.Bundles() {
		o, err := rs.partOptions(ctx, dir, works, c, p.Mode != migrate.StopCopy)
		if err == nil {
			err = r.Launch(c, func() error { return out.launch(ctx, o) })
		}
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	return out, nil
}

// launch starts the restore of one container, which then waits for its images.
func (r *earlyRestore) launch(ctx context.Context, o criu.RestoreOptions) error {
	part, err := criu.ReadyRestore(ctx, o)
	if err == nil {
		r.parts = append(r.parts, part)
	}
	return err
}

// continueEarly lets an early restore go on, now that the images are here.
func (rs *Restorer) continueEarly(ctx context.Context, p migrate.Plan, early *earlyRestore, history driver.History) (podRestore, error) {
	var out podRestore
	works := map[string]string{}
	for _, c := range early.pod.Bundles() {
		out.names = append(out.names, c.Name)
		works[c.Name] = filepath.Join(rs.Node.MoveDir(p.ID), "restore", c.Name)
	}
	var g errgroup.Group
	g.Go(func() error { return rs.page(ctx, p, &out, works) })
	g.Go(func() error { return early.pod.Complete(ctx, history) })
	if err := g.Wait(); err != nil {
		return out, err
	}
	if err := rs.fillMemory(p, early.pod, works); err != nil {
		return out, err
	}
	if err := early.pod.Bind(); err != nil {
		return out, err
	}
	for i, name := range out.names {
		part, err := early.parts[i].Start(ctx, name != history.IPC)
		if err != nil {
			return out, fmt.Errorf("container %s: %w", name, err)
		}
		out.parts = append(out.parts, part)
	}
	return out, nil
}

// StartEarly starts the runtimes and monitors of a restore while the pod still runs on its source. It tries once for each
// move, and reports whether this call was that try.
func (rs *Restorer) StartEarly(ctx context.Context, p migrate.Plan) (first bool) {
	if first = rs.early.try(p.ID); first {
		rs.startEarly(ctx, p)
	}
	return first
}

// CancelEarly ends the early restore of a move, if there is one.
func (rs *Restorer) CancelEarly(ctx context.Context, move string) error {
	return rs.early.cancel(ctx, move)
}

// ImageArrived tells an early restore that an image is now stored at file. A container's first image starts its CRIU.
func (rs *Restorer) ImageArrived(ctx context.Context, p migrate.Plan, name, file string) {
	if history := (driver.History{}); name == driver.HistoryImage && readJSON(file, &history) == nil { // otherwise the restore reports it
		rs.early.expect(p.ID, history)
	}
	if container, image := path.Split(name); image == criu.FirstImage {
		if err := rs.early.begin(ctx, p.ID, path.Clean(container)); err != nil { // the restore then starts it again
			rs.Log.Warn("CRIU starts only when the pod has come", "pod", p.Pod.Name, "move", p.ID, "err", err)
		}
	}
}
