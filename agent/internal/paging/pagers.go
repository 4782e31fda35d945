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

	"github.com/drover-mesh/drover/agent/internal/disk"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// Pagers are the processes that give pods of this host their memory while they run already, and the stores from which they do. A
// pod has one at most, in a directory of its own: it lasts longer than the move.
type Pagers struct {
	root    string   // the directory of the stores
	limit   int64    // of a store in bytes, 0 if there is none
	command []string // that is a pager
	log     *slog.Logger
	wake    chan struct{} // has one when there may be something to clear away

	mu       sync.Mutex                // held by who removes a store
	prepared map[string]*fill.Prepared // guarded by mu: by the pod

	fetch    fetchConfig
	fetchMu  sync.Mutex
	fetchers map[string]*fetcher // of pods that lack memory, by their UIDs; guarded by borrowed
}

// Config is what [Pagers] work with.
type Config struct {
	Store     configs.PageStore
	Detach    []string // command prefix that runs a pager where it outlives the agent
	State     interface{ View() state.View }
	Transport *transport.Transport
	Tasks     *task.Group
	Log       *slog.Logger
}

// NewPagers returns the pagers of a node, those that an earlier agent has started included.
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

func (p *Pagers) Dir(uid string) string { return filepath.Join(p.root, uid) }

// freeSpace is how many bytes of contents a store may take now.
func (p *Pagers) freeSpace() (int64, error) {
	room, err := store.Room(p.root)
	if err != nil {
		return 0, err
	}
	if room -= disk.Reserve; p.limit > 0 {
		room = min(room, p.limit)
	}
	return max(room, 0), nil
}

// prepare starts the process of a pager for a pod whose memory begins to come. end ends it.
func (p *Pagers) prepare(uid string) error {
	one, err := fill.Prepare(p.Dir(uid), p.command...)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.prepared[uid] = one
	return nil
}

// take returns the process that was prepared, another one if there is none.
func (p *Pagers) take(uid string) (*fill.Prepared, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	one, ok := p.prepared[uid]
	delete(p.prepared, uid)
	if ok {
		return one, nil
	}
	return fill.Prepare(p.Dir(uid), p.command...)
}

// Start starts the pager of a pod that is about to be restored. works are the work directories of the restores, by container.
func (p *Pagers) Start(ctx context.Context, uid string, works map[string]string) error {
	if err := store.Lend(p.Dir(uid)); err != nil {
		return err
	}
	var containers []fill.Container
	for _, name := range slices.Sorted(maps.Keys(works)) {
		containers = append(containers, fill.Container{Name: name, Work: works[name]})
	}
	one, err := p.take(uid)
	if err != nil {
		return err
	}
	_, err = one.Start(ctx, containers)
	return err
}

// Find returns the pager of a pod, nil if it has none.
func (p *Pagers) Find(ctx context.Context, uid string) (*fill.Pager, error) {
	if _, err := os.Stat(p.Dir(uid)); errors.Is(err, os.ErrNotExist) || store.OutlivedHost(p.Dir(uid)) {
		return nil, nil
	}
	one, err := fill.Open(ctx, p.Dir(uid))
	if errors.Is(err, fill.ErrNone) {
		return nil, nil
	}
	return one, err
}

// Begin lets the pager of a pod that runs fill in what nobody has asked for.
func (p *Pagers) Begin(ctx context.Context, uid string) error {
	p.fetchMu.Lock() // see clear
	one, err := p.Find(ctx, uid)
	p.fetchMu.Unlock()
	if one == nil || err != nil {
		return err
	}
	return one.Begin(ctx)
}

// Drain returns when all memory of a running pod is in its processes, and nothing of the pager is left.
func (p *Pagers) Drain(ctx context.Context, uid string) error {
	one, err := p.Find(ctx, uid)
	if err != nil {
		return err
	}
	if one != nil {
		if err := one.Begin(ctx); err != nil {
			return err
		}
		if err := one.Wait(ctx); err != nil {
			return err
		}
	}
	return p.clear(ctx, uid)
}

// clear removes the store of a pod that has got all of it.
func (p *Pagers) clear(ctx context.Context, uid string) error {
	p.fetchMu.Lock() // who looks at half of a store would take its pager for killed
	defer p.fetchMu.Unlock()
	if p.fetchers[uid] != nil { // it is cleared away with the move
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	one, err := p.Find(ctx, uid)
	if one == nil || err != nil {
		return err
	}
	if how, err := one.Progress(ctx); err != nil || !how.Done {
		return err
	}
	return store.Remove(p.Dir(uid))
}

// Wake has keep look for what can be cleared away.
func (p *Pagers) Wake() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Run clears stores away as their pods have got all of them, until ctx ends.
func (p *Pagers) Run(ctx context.Context, lost LostFunc) {
	var waits sync.WaitGroup
	defer waits.Wait()
	again := map[string]bool{} // has those that are waited for: whether there was news since that began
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
			p.log.Error("looking for stores of pages", "err", err)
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

// await clears the store of a pod away as soon as the pod has got all of it, if it has a pager that is at that.
func (p *Pagers) await(ctx context.Context, uid string, lost LostFunc) {
	if store.OutlivedHost(p.Dir(uid)) {
		p.log.Info("the memory of a pod from before the host went down is removed", "uid", uid)
		if err := p.End(ctx, uid); err != nil {
			p.log.Error("removing what a pod lacked before its host went down", "uid", uid, "err", err)
		}
		return
	}
	one, err := p.Find(ctx, uid)
	if one != nil && err == nil {
		if err = one.Wait(ctx); err == nil {
			err = p.clear(ctx, uid)
		}
	}
	switch {
	case errors.Is(err, fill.ErrNone): // it was cancelled: the pod is restored once more, or not at all
		return
	case errors.Is(err, fill.ErrLost):
		err = lost(ctx, uid, err)
	}
	if err != nil && ctx.Err() == nil {
		p.log.Error("bringing a pod its memory", "uid", uid, "err", err)
	}
}

// End ends the pager of a pod whose processes are dead, and removes the store.
func (p *Pagers) End(ctx context.Context, uid string) error {
	if err := p.Cancel(ctx, uid); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if one, ok := p.prepared[uid]; ok {
		delete(p.prepared, uid)
		if err := one.Close(); err != nil {
			return err
		}
	}
	return store.Remove(p.Dir(uid))
}

// Cancel ends the pager of a pod whose processes are dead. The store stays.
func (p *Pagers) Cancel(ctx context.Context, uid string) error {
	if err := p.stopFetch(uid); err != nil {
		return err
	}
	one, err := p.Find(ctx, uid)
	if one != nil {
		return one.Cancel(ctx)
	}
	if errors.Is(err, fill.ErrLost) { // it has no processes to harm
		return nil
	}
	return err
}

// startFetch finds who brings a pod what it lacks, or has it brought from now on. It is nil if nothing is missing.
func (p *Pagers) startFetch(ctx context.Context, of migrate.Plan) (*fetcher, error) {
	p.fetchMu.Lock()
	defer p.fetchMu.Unlock()
	uid := of.Pod.UID
	if x := p.fetchers[uid]; x != nil {
		return x, nil
	}
	x, err := p.fetch.start(ctx, of, p.Dir(uid))
	if x != nil {
		p.fetchers[uid] = x
	}
	return x, err
}

// stopFetch ends that: the pod has all it lacked, or is dead.
func (p *Pagers) stopFetch(uid string) error {
	p.fetchMu.Lock()
	defer p.fetchMu.Unlock()
	x := p.fetchers[uid]
	delete(p.fetchers, uid)
	if x == nil {
		return nil
	}
	return x.close()
}

// Fetch starts fetching the memory that a pod still lacks from the source of its move.
func (p *Pagers) Fetch(ctx context.Context, of migrate.Plan) error {
	_, err := p.startFetch(ctx, of)
	return err
}

// FetchAll is Fetch, but returns only when the pod has all of its memory.
func (p *Pagers) FetchAll(ctx context.Context, of migrate.Plan) error {
	x, err := p.startFetch(ctx, of)
	if err != nil || x == nil {
		return err
	}
	if err := x.wait(ctx); err != nil {
		return err
	}
	return p.stopFetch(of.Pod.UID)
}
