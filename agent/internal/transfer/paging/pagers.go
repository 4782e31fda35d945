package paging

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Pagers manages the pager processes, which load a pod's memory after it has resumed, and their page stores. A pod has at most
// one pager. Its directory is named after the pod, because it outlives the move.
type Pagers struct {
	root    string   // the directory that contains the stores
	limit   int64    // bytes per store; 0 means no limit
	command []string // starts a pager
	log     *slog.Logger
	wake    chan struct{} // signals that a store may be ready for removal

	mu       sync.Mutex                // held while a store is removed
	prepared map[string]*fill.Prepared // by UID; guarded by mu
	spare    *fill.Prepared            // guarded by mu; may be nil

	fetch    fetchConfig
	fetchMu  sync.Mutex
	fetchers map[string]*fetcher // by UID; guarded by fetchMu
}

// Config holds the dependencies of [Pagers].
type Config struct {
	Store     configs.PageStore
	Detach    []string // command prefix that lets a pager outlive the agent
	State     interface{ View() state.View }
	Transport *transport.Transport
	Tasks     *task.Group
	Log       *slog.Logger
}

// NewPagers returns the pager manager of a node. It also manages pagers that an earlier agent has started.
func NewPagers(c Config) (*Pagers, error) {
	program, err := node.Command("pager")
	if err != nil {
		return nil, err
	}
	get := func(ctx context.Context, from string, kind transport.Kind, r peer.Request, got peer.PagesFunc) error {
		return peer.Client{Node: from, Transport: c.Transport}.FetchPages(ctx, kind, r, got)
	}
	return &Pagers{
		root: c.Store.Dir, limit: int64(c.Store.Limit), command: slices.Concat(c.Detach, program), log: c.Log,
		fetch: fetchConfig{tasks: c.Tasks, state: c.State, get: get, log: c.Log},
		wake:  make(chan struct{}, 1), prepared: map[string]*fill.Prepared{}, fetchers: map[string]*fetcher{},
	}, nil
}

// LostFunc is called for a running pod whose missing memory will never arrive.
type LostFunc func(ctx context.Context, uid string, why error) error

// Dir returns the directory of a pod's page store.
func (p *Pagers) Dir(uid string) string { return filepath.Join(p.root, uid) }

// freeSpace returns how many bytes of pages a new store may hold.
func (p *Pagers) freeSpace() (int64, error) {
	free, err := store.Room(p.root)
	if err != nil {
		return 0, err
	}
	if free -= disk.Reserve; p.limit > 0 {
		free = min(free, p.limit)
	}
	return max(free, 0), nil
}

// prepare starts a pager process early, when a pod's memory begins to arrive. End stops it.
func (p *Pagers) prepare(uid string) error {
	pg, err := fill.Prepare(p.Dir(uid), p.command...)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.prepared[uid] = pg
	return nil
}

// take returns the prepared pager process, or starts one.
func (p *Pagers) take(uid string) (*fill.Prepared, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pg, ok := p.prepared[uid]
	delete(p.prepared, uid)
	if ok {
		return pg, nil
	}
	return fill.Prepare(p.Dir(uid), p.command...)
}

// Start starts the pager of a pod that is about to be restored. workDirs has the restore work directory of each container.
func (p *Pagers) Start(ctx context.Context, uid string, workDirs map[string]string) error {
	if err := store.Lend(p.Dir(uid)); err != nil {
		return err
	}
	var containers []fill.Container
	for _, name := range slices.Sorted(maps.Keys(workDirs)) {
		containers = append(containers, fill.Container{Name: name, Work: workDirs[name]})
	}
	pg, err := p.take(uid)
	if err != nil {
		return err
	}
	_, err = pg.Start(ctx, containers)
	return err
}

// Lost reports whether a pod's pager has failed. One that does not answer within a second has not.
func (p *Pagers) Lost(ctx context.Context, uid string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := p.Find(ctx, uid)
	return errors.Is(err, fill.ErrLost)
}

// Find returns a pod's pager, or nil if it has none.
func (p *Pagers) Find(ctx context.Context, uid string) (*fill.Pager, error) {
	if _, err := os.Stat(p.Dir(uid)); errors.Is(err, os.ErrNotExist) || store.OutlivedHost(p.Dir(uid)) {
		return nil, nil
	}
	pg, err := fill.Open(ctx, p.Dir(uid))
	if errors.Is(err, fill.ErrNone) {
		return nil, nil
	}
	return pg, err
}

// Begin tells the pager of a running pod to load the remaining pages in the background.
func (p *Pagers) Begin(ctx context.Context, uid string) error {
	p.fetchMu.Lock() // see clear
	pg, err := p.Find(ctx, uid)
	p.fetchMu.Unlock()
	if pg == nil || err != nil {
		return err
	}
	return pg.Begin(ctx)
}

// Drain waits until a running pod has all its memory, and then removes its store.
func (p *Pagers) Drain(ctx context.Context, uid string) error {
	err := p.drain(ctx, uid)
	if err != nil {
		p.fetchMu.Lock() // see clear
		defer p.fetchMu.Unlock()
		if _, gone := os.Stat(p.Dir(uid)); errors.Is(gone, os.ErrNotExist) { // another caller has seen the end first
			return nil
		}
	}
	return err
}

func (p *Pagers) drain(ctx context.Context, uid string) error {
	pg, err := p.Find(ctx, uid)
	if err != nil {
		return err
	}
	if pg != nil {
		if err := pg.Begin(ctx); err != nil {
			return err
		}
		if err := pg.Wait(ctx); err != nil {
			return err
		}
	}
	return p.clear(ctx, uid)
}

// clear removes a pod's store if the pod has all its pages.
func (p *Pagers) clear(ctx context.Context, uid string) error {
	p.fetchMu.Lock() // a half-removed store would look like that of a killed pager
	defer p.fetchMu.Unlock()
	if p.fetchers[uid] != nil { // the end of the move removes it
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	pg, err := p.Find(ctx, uid)
	if pg == nil || err != nil {
		return err
	}
	if progress, err := pg.Progress(ctx); err != nil || !progress.Done {
		return err
	}
	return store.Remove(p.Dir(uid))
}

// Wake makes Run check for stores that can be removed.
func (p *Pagers) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Run removes each store once its pod has all its pages, until ctx ends.
func (p *Pagers) Run(ctx context.Context, lost LostFunc) {
	var waits sync.WaitGroup
	defer waits.Wait()
	again := map[string]bool{} // the stores being awaited; true if Wake was called since the wait began
	done := make(chan string)
	begin := func(uid string) {
		again[uid] = false
		waits.Go(func() {
			p.await(ctx, uid, lost)
			select {
			case done <- uid:
			case <-ctx.Done():
			}
		})
	}
	for p.Wake(); ; {
		select {
		case <-p.wake:
		case uid := <-done:
			if again[uid] {
				begin(uid)
			} else {
				delete(again, uid)
			}
			continue
		case <-ctx.Done():
			return
		}
		entries, err := os.ReadDir(p.root)
		if err != nil {
			p.log.Error("could not list the page stores", "err", err)
		}
		for _, e := range entries {
			if _, waited := again[e.Name()]; waited {
				again[e.Name()] = true
			} else {
				begin(e.Name())
			}
		}
	}
}

// await waits for a pod's pager, if it has one, to finish, and then removes the store.
func (p *Pagers) await(ctx context.Context, uid string, lost LostFunc) {
	if store.OutlivedHost(p.Dir(uid)) {
		p.log.Info("removing a page store from before the last reboot", "uid", uid)
		if err := p.End(ctx, uid); err != nil {
			p.log.Error("could not remove a page store from before the last reboot", "uid", uid, "err", err)
		}
		return
	}
	pg, err := p.Find(ctx, uid)
	if pg != nil && err == nil {
		if err = pg.Wait(ctx); err == nil {
			err = p.clear(ctx, uid)
		}
	}
	switch {
	case errors.Is(err, fill.ErrNone): // the pager was canceled: the restore is repeated or abandoned
		return
	case errors.Is(err, fill.ErrLost):
		err = lost(ctx, uid, err)
	}
	if err != nil && ctx.Err() == nil {
		p.log.Error("could not load a pod's memory", "uid", uid, "err", err)
	}
}

// End stops the pager of a pod whose processes have exited, and removes its store.
func (p *Pagers) End(ctx context.Context, uid string) error {
	if err := p.Cancel(ctx, uid); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if pg, ok := p.prepared[uid]; ok {
		delete(p.prepared, uid)
		if err := pg.Close(); err != nil {
			return err
		}
	}
	return store.Remove(p.Dir(uid))
}

// Cancel stops the pager of a pod whose processes have exited. It keeps the store.
func (p *Pagers) Cancel(ctx context.Context, uid string) error {
	if err := p.stopFetch(uid); err != nil {
		return err
	}
	pg, err := p.Find(ctx, uid)
	if pg != nil {
		return pg.Cancel(ctx)
	}
	if errors.Is(err, fill.ErrLost) { // harmless, since the pod has no processes
		return nil
	}
	return err
}

// startFetch returns a pod's fetcher, and starts one if necessary. It returns nil if no page is missing.
func (p *Pagers) startFetch(ctx context.Context, plan migrate.Plan) (*fetcher, error) {
	p.fetchMu.Lock()
	defer p.fetchMu.Unlock()
	uid := plan.Pod.UID
	if f := p.fetchers[uid]; f != nil {
		return f, nil
	}
	f, err := p.fetch.start(ctx, plan, p.Dir(uid))
	if f != nil {
		p.fetchers[uid] = f
	}
	return f, err
}

// stopFetch stops a pod's fetcher, once the pod has all its memory or has exited.
func (p *Pagers) stopFetch(uid string) error {
	p.fetchMu.Lock()
	defer p.fetchMu.Unlock()
	f := p.fetchers[uid]
	delete(p.fetchers, uid)
	if f == nil {
		return nil
	}
	return f.close()
}

// Fetch starts fetching the memory that a pod still lacks from the source of its move.
func (p *Pagers) Fetch(ctx context.Context, plan migrate.Plan) error {
	_, err := p.startFetch(ctx, plan)
	return err
}

// FetchAll is Fetch, but returns only when the pod has all of its memory.
func (p *Pagers) FetchAll(ctx context.Context, plan migrate.Plan) error {
	f, err := p.startFetch(ctx, plan)
	if err != nil || f == nil {
		return err
	}
	if err := f.wait(ctx); err != nil {
		return err
	}
	return p.stopFetch(plan.Pod.UID)
}
