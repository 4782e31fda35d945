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

// earlyStartTimeout limits how long a move waits for an early restore to start. Without the early restore, the pod is frozen
// for that much longer.
const earlyStartTimeout = 5 * time.Second

// criuStartTimeout limits how long the source waits for CRIU to start here, before it freezes the pod anyway.
const criuStartTimeout = 500 * time.Millisecond

// earlyRestores are the restores that wait for their checkpoints, by move.
type earlyRestores struct {
	mu     sync.Mutex
	byMove map[string]*earlyRestore // a nil value means that it was tried and did not start
}

// earlyRestore is the restore of a pod that still runs at its source.
type earlyRestore struct {
	pod   driver.EarlyRestore
	netns string
	parts []*criu.Ready // one for each of its containers
	begun chan struct{} // receives a value for each container whose CRIU has started, or won't
}

// try reports whether this is the first attempt to start the early restore of a move.
func (a *earlyRestores) try(move string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, tried := a.byMove[move]
	if !tried {
		if a.byMove == nil {
			a.byMove = map[string]*earlyRestore{}
		}
		a.byMove[move] = nil
	}
	return !tried
}

func (a *earlyRestores) put(move string, r *earlyRestore) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byMove == nil {
		a.byMove = map[string]*earlyRestore{}
	}
	a.byMove[move] = r
}

// get returns the early restore of a move, or nil.
func (a *earlyRestores) get(move string) *earlyRestore {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.byMove[move]
}

// take removes and returns the early restore of a move, or nil.
func (a *earlyRestores) take(move string) *earlyRestore {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.byMove[move]
	delete(a.byMove, move)
	return r
}

// begin starts CRIU for a container whose first image has arrived.
func (a *earlyRestores) begin(ctx context.Context, move, container string) error {
	r := a.get(move)
	if r == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, earlyStartTimeout)
	defer cancel()
	for i, c := range r.pod.Bundles() {
		if c.Name == container {
			defer r.done()
			return r.parts[i].Begin(ctx)
		}
	}
	return nil
}

// expect stops waiting for the containers that are not dumped: no image arrives for them.
func (a *earlyRestores) expect(move string, history driver.History) {
	r := a.get(move)
	if r == nil {
		return
	}
	for _, c := range r.pod.Bundles() {
		if !slices.ContainsFunc(history.Containers, func(h driver.ContainerHistory) bool { return h.Name == c.Name && h.Live }) {
			r.done()
		}
	}
}

// done counts one container as no longer awaited by Ready.
func (r *earlyRestore) done() {
	select {
	case r.begun <- struct{}{}:
	default:
	}
}

// cancel ends the early restore of a move. It is idempotent.
func (a *earlyRestores) cancel(ctx context.Context, move string) error {
	return a.take(move).cancel(ctx)
}

// cancel ends all processes of the restore. r may be nil.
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

// matches reports whether r is still waiting, and has exactly the live containers of history. r may be nil.
func (r *earlyRestore) matches(history driver.History) bool {
	if r == nil {
		return false
	}
	at := 0
	for _, c := range history.Containers {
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

// StartEarly starts the runtimes and monitors of a restore while the pod still runs on its source. It tries once for each
// move, and reports whether this call was that try.
func (rs *Restorer) StartEarly(ctx context.Context, p migrate.Plan) (first bool) {
	if first = rs.early.try(p.ID); first && len(p.Pod.Borrowed) == 0 { // another move is still creating those directories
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
			rs.Log.Warn("could not start CRIU early; the pause will be longer", "pod", p.Pod.Name, "move", p.ID, "err", err)
		}
	}
}

// Ready waits, for at most criuStartTimeout, until CRIU has started for each container of an early restore.
func (rs *Restorer) Ready(ctx context.Context, p migrate.Plan) {
	r := rs.early.get(p.ID)
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, criuStartTimeout)
	defer cancel()
	for range r.parts {
		select {
		case <-r.begun:
		case <-ctx.Done():
		}
	}
}

// dropEarly cancels an early restore that won't be used, and removes its files.
func (rs *Restorer) dropEarly(ctx context.Context, p migrate.Plan, r *earlyRestore) error {
	if r == nil {
		return nil
	}
	if err := r.cancel(ctx); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(rs.Node.MoveDir(p.ID), "restore"))
}

// startEarly starts the monitors and runtimes of a restore. A failure is only logged: the restore then starts them itself,
// which lengthens the pause.
func (rs *Restorer) startEarly(ctx context.Context, p migrate.Plan) {
	ctx, cancel := context.WithTimeout(ctx, earlyStartTimeout)
	defer cancel()
	r, err := rs.stageEarly(ctx, p)
	if err != nil {
		rs.Log.Warn("could not start the restore early; the pause will be longer", "pod", p.Pod.Name, "move", p.ID, "err", err)
		return
	}
	rs.early.put(p.ID, r)
}

func (rs *Restorer) stageEarly(ctx context.Context, p migrate.Plan) (*earlyRestore, error) {
	netns, err := rs.Router.Prepare(ctx, p.Pod, true)
	if err != nil {
		return nil, err
	}
	r, err := rs.Driver.StageEarly(ctx, p.Pod, netns)
	if err != nil || r == nil {
		return nil, err
	}
	return rs.launchEarly(ctx, p, r, netns)
}

// launchEarly launches each container of a staged restore. If one fails, it leaves nothing behind.
func (rs *Restorer) launchEarly(ctx context.Context, p migrate.Plan, r driver.EarlyRestore, netns string) (_ *earlyRestore, err error) {
	work := filepath.Join(rs.Node.MoveDir(p.ID), "restore")
	workDirs, err := makeWorkDirs(work, r)
	if err != nil {
		return nil, err
	}
	if err := writeOrder(work, r); err != nil {
		return nil, err
	}
	out := &earlyRestore{pod: r, netns: netns, begun: make(chan struct{}, len(r.Bundles()))}
	defer func() {
		if err != nil {
			err = errors.Join(err, rs.dropEarly(context.WithoutCancel(ctx), p, out))
		}
	}()
	for _, c := range r.Bundles() {
		o, err := rs.containerOptions(ctx, p, workDirs, c)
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

// continueEarly continues an early restore once the images have arrived.
func (rs *Restorer) continueEarly(ctx context.Context, p migrate.Plan, early *earlyRestore, history driver.History) (out podRestore, err error) {
	workDirs := map[string]string{}
	for _, c := range early.pod.Bundles() {
		out.names = append(out.names, c.Name)
		workDirs[c.Name] = filepath.Join(rs.Node.MoveDir(p.ID), "restore", c.Name)
	}
	var g errgroup.Group
	g.Go(func() error { return rs.startPager(ctx, p, &out, workDirs) })
	g.Go(func() error { return early.pod.Complete(ctx, history) })
	if err := g.Wait(); err != nil {
		return out, err
	}
	if err := rs.unpackTmpfs(p, early.pod, workDirs); err != nil {
		return out, err
	}
	if out.subPaths, err = rs.bind(p, early.pod); err != nil {
		return out, err
	}
	if out.sockets, err = rs.prepareSockets(ctx, p, early.pod, early.netns, workDirs); err != nil {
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
