package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/configs"
)

// pagers are the processes that give pods of this host their memory while they run already, and the stores from which they do. A
// pod has one at most, in a directory of its own: it lasts longer than the move.
type pagers struct {
	root    string   // the directory of the stores
	limit   int64    // of a store in bytes, 0 if there is none
	command []string // that is a pager
	log     *slog.Logger
	news    chan struct{} // has one when there may be something to clear away

	mu       sync.Mutex                // held by who removes a store
	prepared map[string]*fill.Prepared // guarded by mu: by the pod

	// lost hears of a pod that runs and lacks memory that it will never get. Set before the first move.
	lost func(ctx context.Context, uid string, why error) error

	borrowing borrowing // set before the first move
	borrowed  sync.Mutex
	borrowers map[string]*borrower // of pods that lack memory, by their UIDs; guarded by borrowed
}

func newPagers(c configs.PageStore, r *pod.Runtime, log *slog.Logger) (*pagers, error) {
	program, err := program("pager")
	if err != nil {
		return nil, err
	}
	return &pagers{
		root: c.Dir, limit: int64(c.Limit), command: slices.Concat(r.Apart("KillSignal=SIGKILL"), program), log: log,
		news: make(chan struct{}, 1), prepared: map[string]*fill.Prepared{}, borrowers: map[string]*borrower{},
	}, nil
}

func (p *pagers) dir(uid string) string { return filepath.Join(p.root, uid) }

// room is how many bytes of contents a store may take now.
func (p *pagers) room() (int64, error) {
	room, err := store.Room(p.root)
	if err != nil {
		return 0, err
	}
	if room -= spare; p.limit > 0 {
		room = min(room, p.limit)
	}
	return max(room, 0), nil
}

// prepare starts the process of a pager for a pod whose memory begins to come. end ends it.
func (p *pagers) prepare(uid string) error {
	one, err := fill.Prepare(p.dir(uid), p.command...)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.prepared[uid] = one
	return nil
}

// take returns the process that was prepared, another one if there is none.
func (p *pagers) take(uid string) (*fill.Prepared, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	one, ok := p.prepared[uid]
	delete(p.prepared, uid)
	if ok {
		return one, nil
	}
	return fill.Prepare(p.dir(uid), p.command...)
}

// start starts the pager of a pod that is about to be restored. works are the work directories of the restores, by container.
func (p *pagers) start(ctx context.Context, uid string, works map[string]string) error {
	if err := store.Lend(p.dir(uid)); err != nil {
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

// find returns the pager of a pod, nil if it has none.
func (p *pagers) find(ctx context.Context, uid string) (*fill.Pager, error) {
	if _, err := os.Stat(p.dir(uid)); errors.Is(err, os.ErrNotExist) || store.OutlivedHost(p.dir(uid)) {
		return nil, nil
	}
	one, err := fill.Open(ctx, p.dir(uid))
	if errors.Is(err, fill.ErrNone) {
		return nil, nil
	}
	return one, err
}

// begin lets the pager of a pod that runs fill in what nobody has asked for.
func (p *pagers) begin(ctx context.Context, uid string) error {
	p.borrowed.Lock() // see clear
	one, err := p.find(ctx, uid)
	p.borrowed.Unlock()
	if one == nil || err != nil {
		return err
	}
	return one.Begin(ctx)
}

// settle returns when all memory of a running pod is in its processes, and nothing of the pager is left.
func (p *pagers) settle(ctx context.Context, uid string) error {
	one, err := p.find(ctx, uid)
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
func (p *pagers) clear(ctx context.Context, uid string) error {
	p.borrowed.Lock() // who looks at half of a store would take its pager for killed
	defer p.borrowed.Unlock()
	if p.borrowers[uid] != nil { // it is cleared away with the move
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	one, err := p.find(ctx, uid)
	if one == nil || err != nil {
		return err
	}
	if how, err := one.Progress(ctx); err != nil || !how.Done {
		return err
	}
	return store.Remove(p.dir(uid))
}

// look has keep look for what can be cleared away.
func (p *pagers) look() {
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// keep clears stores away as their pods have got all of them, until ctx ends.
func (p *pagers) keep(ctx context.Context) {
	var waits sync.WaitGroup
	defer waits.Wait()
	again := map[string]bool{} // has those that are waited for: whether there was news since that began
	done := make(chan string)
	begin := func(uid string) {
		again[uid] = false
		waits.Go(func() {
			p.await(ctx, uid)
			select {
			case done <- uid:
			case <-ctx.Done():
			}
		})
	}
	for p.look(); ; {
		select {
		case <-p.news:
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
func (p *pagers) await(ctx context.Context, uid string) {
	if store.OutlivedHost(p.dir(uid)) {
		p.log.Info("the memory of a pod from before the host went down is removed", "uid", uid)
		if err := p.end(ctx, uid); err != nil {
			p.log.Error("removing what a pod lacked before its host went down", "uid", uid, "err", err)
		}
		return
	}
	one, err := p.find(ctx, uid)
	if one != nil && err == nil {
		if err = one.Wait(ctx); err == nil {
			err = p.clear(ctx, uid)
		}
	}
	switch {
	case errors.Is(err, fill.ErrNone): // it was cancelled: the pod is restored once more, or not at all
		return
	case errors.Is(err, fill.ErrLost):
		err = p.lost(ctx, uid, err)
	}
	if err != nil && ctx.Err() == nil {
		p.log.Error("bringing a pod its memory", "uid", uid, "err", err)
	}
}

// end ends the pager of a pod whose processes are dead, and removes the store.
func (p *pagers) end(ctx context.Context, uid string) error {
	if err := p.cancel(ctx, uid); err != nil {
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
	return store.Remove(p.dir(uid))
}

// cancel ends the pager of a pod whose processes are dead. The store stays.
func (p *pagers) cancel(ctx context.Context, uid string) error {
	if err := p.repay(uid); err != nil {
		return err
	}
	one, err := p.find(ctx, uid)
	if one != nil {
		return one.Cancel(ctx)
	}
	if errors.Is(err, fill.ErrLost) { // it has no processes to harm
		return nil
	}
	return err
}

// borrow finds who brings a pod what it lacks, or has it brought from now on. It is nil if nothing is missing.
func (p *pagers) borrow(ctx context.Context, of migrate.Plan) (*borrower, error) {
	p.borrowed.Lock()
	defer p.borrowed.Unlock()
	uid := of.Pod.UID
	if x := p.borrowers[uid]; x != nil {
		return x, nil
	}
	x, err := p.borrowing.borrow(ctx, of, p.dir(uid))
	if x != nil {
		p.borrowers[uid] = x
	}
	return x, err
}

// repay ends that: the pod has all it lacked, or is dead.
func (p *pagers) repay(uid string) error {
	p.borrowed.Lock()
	defer p.borrowed.Unlock()
	x := p.borrowers[uid]
	delete(p.borrowers, uid)
	if x == nil {
		return nil
	}
	return x.close()
}
