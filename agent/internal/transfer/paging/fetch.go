package paging

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// batchPages is how many pages are stored before the pager is notified.
	batchPages = 256
	// readAhead is how many pages are requested for one fault. The following pages are usually needed next.
	readAhead = 8
	// maxFaults is how many faults are served at a time.
	maxFaults = 16

	minRetry = 50 * time.Millisecond // the delay after a failure; it doubles up to maxRetry
	maxRetry = 2 * time.Second
)

// fetchConfig holds what is needed to fetch a pod's missing pages from the source of its move.
type fetchConfig struct {
	tasks *task.Group
	state interface{ View() state.View }
	get   func(ctx context.Context, node string, kind transport.Kind, c peer.Request, got peer.PagesFunc) error
	log   *slog.Logger
}

// fetcher fetches the missing memory of one pod. Page faults have priority: they use the control connection, which carries no
// bulk data. Only the fetcher tracks failed requests, and it repeats them.
type fetcher struct {
	fetchConfig
	plan  migrate.Plan
	pager *fill.Pager
	store *store.Sealed
	stop  context.CancelFunc
	ended chan struct{} // closed when the background work has stopped
	bulk  chan struct{} // a semaphore for fetchAll

	mu        sync.Mutex
	failure   error               // why the missing pages will never arrive
	onFailure context.CancelFunc  // called when failure is set
	inFlight  map[uint32]struct{} // page table entries that are being fetched for a fault
}

// start starts fetching a pod's missing pages, and returns nil if there are none. It starts before the pod runs, because the
// link is idle while CRIU restores. Pages that arrive by then cause no wait.
func (c fetchConfig) start(ctx context.Context, p migrate.Plan, dir string) (*fetcher, error) {
	pg, err := fill.Open(ctx, dir)
	if errors.Is(err, fill.ErrNone) {
		return nil, nil
	}
	if errors.Is(err, fill.ErrLost) {
		return nil, fmt.Errorf("%w: %w", migrate.ErrBereft, err)
	}
	if err != nil {
		return nil, err
	}
	s, err := store.Open(dir)
	if err != nil {
		return nil, err
	}
	if s.Absent() == 0 { // an earlier agent may have been killed before it reported the last pages
		return nil, errors.Join(pg.Arrived(ctx), s.Close())
	}
	f := &fetcher{fetchConfig: c, plan: p, pager: pg, store: s, ended: make(chan struct{}), bulk: make(chan struct{}, 1), inFlight: map[uint32]struct{}{}}
	ctx, f.stop = context.WithCancel(c.tasks.Context())
	c.tasks.Go(func(context.Context) {
		defer close(f.ended)
		var background sync.WaitGroup
		defer background.Wait()
		background.Go(func() { _ = f.fetchAll(ctx) }) // wait retries, and reports errors
		f.serveFaults(ctx)
	})
	return f, nil
}

// close stops the fetcher. No call of wait may be in progress.
func (f *fetcher) close() error {
	f.stop()
	<-f.ended
	return f.store.Close()
}

// serveFaults fetches the pages that the pod's processes are waiting for, until ctx ends or the pager exits.
func (f *fetcher) serveFaults(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(maxFaults)
	err := f.pager.Faults(ctx, func(all []fill.Fault) error {
		for _, fault := range all {
			entry, ok := f.store.Origin(fault.Slot)
			if !ok || !f.markInFlight(entry) {
				continue
			}
			g.Go(func() error {
				defer f.clearInFlight(entry)
				f.serveFault(ctx, entry)
				return nil
			})
		}
		return nil
	})
	_ = g.Wait() // always nil
	if errors.Is(err, fill.ErrLost) {
		f.fail(fmt.Errorf("%w: %w", migrate.ErrBereft, err))
	} else if err != nil && ctx.Err() == nil {
		f.log.Error("could not read a pod's page faults from its pager", "pod", f.plan.Pod.Name, "err", err)
	}
}

// serveFault fetches the page of an entry, and a few following pages.
func (f *fetcher) serveFault(ctx context.Context, entry uint32) {
	run, next, ok := f.store.Missing(entry, readAhead, true)
	if !ok || next-uint32(run.Pages) != entry { // it has arrived in the meantime
		_ = f.pager.Arrived(ctx)
		return
	}
	_ = f.fetch(ctx, transport.Move, func() []pager.Run { return []pager.Run{run} }) // wait reports a permanent failure, here or in the next agent
}

// markInFlight marks an entry as being fetched. It returns false if it already was.
func (f *fetcher) markInFlight(entry uint32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, pending := f.inFlight[entry]
	f.inFlight[entry] = struct{}{}
	return !pending
}

func (f *fetcher) clearInFlight(entry uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.inFlight, entry)
}

// fail records that the missing pages will never arrive.
func (f *fetcher) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failure == nil {
		f.failure = err
	}
	if f.onFailure != nil {
		f.onFailure()
	}
}

// wait fetches all missing pages, and returns when the pager has copied them into the pod.
func (f *fetcher) wait(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.mu.Lock()
	f.onFailure = cancel
	failure := f.failure
	f.mu.Unlock()
	if failure != nil {
		return failure
	}
	filled := make(chan error, 1)
	fetching, stopFetching := context.WithCancel(ctx)
	go func() {
		defer stopFetching() // the pod has all that it needs, even if the store lacks pages
		filled <- f.pager.Wait(ctx)
	}()
	err := f.fetchAll(fetching)
	if fetching.Err() == nil && err != nil {
		cancel()
	}
	if waited := <-filled; err == nil || fetching.Err() != nil {
		err = waited
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.failure != nil:
		return f.failure
	case errors.Is(err, fill.ErrLost):
		return fmt.Errorf("%w: %w", migrate.ErrBereft, err)
	}
	return err
}

// fetchAll fetches the missing pages in page table order: first those that the pod's processes need, then those that processes
// forked since may need.
func (f *fetcher) fetchAll(ctx context.Context) error {
	select {
	case f.bulk <- struct{}{}:
		defer func() { <-f.bulk }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, all := range []bool{false, true} {
		var entry, after uint32
		for more := true; more; entry = after {
			err := f.fetch(ctx, transport.Wide, func() (runs []pager.Run) {
				runs, after = f.next(entry, all)
				more = len(runs) > 0
				return runs
			})
			if err != nil {
				return err
			}
		}
	}
	return f.pager.Arrived(ctx) // also covers pages that an earlier agent stored but did not report
}

// next returns the missing runs from an entry on, as many as fit in one request, and the entry after them. Pages written since
// the last round are scattered, so most runs are a single page.
func (f *fetcher) next(entry uint32, all bool) (runs []pager.Run, after uint32) {
	for len(runs) < peer.MaxRuns {
		run, next, ok := f.store.Missing(entry, math.MaxInt, all)
		if !ok {
			break
		}
		runs, entry = append(runs, run), next
	}
	return runs, entry
}

// fetch fetches the pages that missing returns, and retries until they have arrived or their source copy is gone.
func (f *fetcher) fetch(ctx context.Context, kind transport.Kind, missing func() []pager.Run) error {
	for wait, lastErr := minRetry, ""; ; wait = min(2*wait, maxRetry) {
		runs := missing()
		if len(runs) == 0 {
			return nil
		}
		err := f.fetchOnce(ctx, kind, runs)
		if err == nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if removed(f.state.View(), f.plan) {
			err = fmt.Errorf("%w: node %s was removed from the mesh", peer.ErrCopyGone, f.plan.Source)
		}
		if errors.Is(err, peer.ErrCopyGone) {
			err = fmt.Errorf("%w with %s: %w", migrate.ErrBereft, f.plan.Source, err)
			f.fail(err)
			return err
		}
		if err.Error() != lastErr {
			lastErr = err.Error()
			f.log.Warn("could not fetch a pod's missing memory; retrying", "pod", f.plan.Pod.Name, "from", f.plan.Source, "pages", f.store.Absent(), "err", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
		}
	}
}

// removed reports whether the source of a move was removed from the mesh. A view that lacks the move proves nothing: an agent
// that has just started may know neither the move nor the node.
func removed(v state.View, p migrate.Plan) bool {
	_, hasMove := v.Migration(p.ID)
	_, known := v.Node(p.Source)
	return hasMove && !known
}

func (f *fetcher) fetchOnce(ctx context.Context, kind transport.Kind, runs []pager.Run) error {
	var arrived []pager.Run
	pages := 0
	notify := func() error {
		err := f.pager.Arrived(ctx, arrived...)
		arrived, pages = arrived[:0], 0
		return err
	}
	c := peer.Request{Move: f.plan.ID, Runs: runs, Left: int64(f.store.Absent()), Rate: f.plan.Terms.Bandwidth}
	c.Packed = kind == transport.Wide // compression would only delay a fault
	err := f.get(ctx, f.plan.Source, kind, c, func(r pager.Run, content []byte) error {
		if err := f.store.Put(r.Space, r.Start, content); err != nil {
			return err
		}
		arrived = append(arrived, r)
		if pages += r.Pages; pages < batchPages {
			return nil
		}
		return notify()
	})
	return errors.Join(err, notify())
}
