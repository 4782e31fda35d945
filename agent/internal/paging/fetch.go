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

	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	// batchPages is how many pages are stored before the pager hears of them.
	batchPages = 256
	// around is how many pages are asked for where somebody waits for one: the next ones are wanted next, as a rule.
	around = 8
	// faults is of how many of those who wait the pages are on their way at a time.
	faults = 16

	minRetry = 50 * time.Millisecond // after a failure; doubled each time up to borrowAtMost
	maxRetry = 2 * time.Second
)

// fetchConfig is how the pods of this host get memory that their frozen copies elsewhere still have.
type fetchConfig struct {
	tasks *task.Group
	state interface{ View() state.View }
	get   func(ctx context.Context, node string, kind transport.Kind, c peer.Request, got peer.PagesFunc) error
	log   *slog.Logger
}

// fetcher brings one pod the memory that it lacks. Who waits for a page goes before all others: by the control connection, which
// nothing large crosses. Of what was asked for and didn't come nobody knows but who asks again.
type fetcher struct {
	fetchConfig
	plan  migrate.Plan
	pager *fill.Pager
	store *store.Sealed
	stop  context.CancelFunc
	ended chan struct{} // closed when nothing is brought any more
	turn  chan struct{} // has one element while somebody brings all that is missing

	mu        sync.Mutex
	failure   error               // why what is missing never comes
	onFailure context.CancelFunc  // with bereft
	inFlight  map[uint32]struct{} // entries of pages that somebody waits for and that are on their way
}

// start begins to bring a pod what it lacks, unless it has all of it: it is nil then. It begins before the pod runs, as the link is
// idle while CRIU restores: what comes by then nobody has to wait for.
func (b fetchConfig) start(ctx context.Context, p migrate.Plan, dir string) (*fetcher, error) {
	one, err := fill.Open(ctx, dir)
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
	if s.Absent() == 0 { // an agent before this one may have been killed before it told of the last pages
		return nil, errors.Join(one.Arrived(ctx), s.Close())
	}
	x := &fetcher{fetchConfig: b, plan: p, pager: one, store: s, ended: make(chan struct{}), turn: make(chan struct{}, 1), inFlight: map[uint32]struct{}{}}
	ctx, x.stop = context.WithCancel(b.tasks.Context())
	b.tasks.Go(func(context.Context) {
		defer close(x.ended)
		var ahead sync.WaitGroup
		defer ahead.Wait()
		ahead.Go(func() { _ = x.fetchAll(ctx) }) // rest tries again, and says what is wrong
		x.serveFaults(ctx)
	})
	return x, nil
}

// close ends it. Nobody is in rest any more.
func (x *fetcher) close() error {
	x.stop()
	<-x.ended
	return x.store.Close()
}

// serveFaults brings what processes of the pod wait for, until ctx ends or the pager.
func (x *fetcher) serveFaults(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(faults)
	err := x.pager.Faults(ctx, func(all []fill.Fault) error {
		for _, f := range all {
			entry, ok := x.store.Origin(f.Slot)
			if !ok || !x.markInFlight(entry) {
				continue
			}
			g.Go(func() error {
				defer x.clearInFlight(entry)
				x.serveFault(ctx, entry)
				return nil
			})
		}
		return nil
	})
	_ = g.Wait() // they return nil
	if errors.Is(err, fill.ErrLost) {
		x.fail(fmt.Errorf("%w: %w", migrate.ErrBereft, err))
	} else if err != nil && ctx.Err() == nil {
		x.log.Error("hearing of memory that a pod waits for", "pod", x.plan.Pod.Name, "err", err)
	}
}

// serveFault brings the page of an entry, and some behind it.
func (x *fetcher) serveFault(ctx context.Context, entry uint32) {
	run, next, ok := x.store.Missing(entry, around, true)
	if !ok || next-uint32(run.Pages) != entry { // it has come meanwhile
		_ = x.pager.Arrived(ctx)
		return
	}
	_ = x.fetch(ctx, transport.Move, func() []pager.Run { return []pager.Run{run} }) // what it can't bring it says to who mourns, or the next agent does
}

// markInFlight says that the page of an entry is on its way, land that it isn't.
func (x *fetcher) markInFlight(entry uint32) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, flies := x.inFlight[entry]
	x.inFlight[entry] = struct{}{}
	return !flies
}

func (x *fetcher) clearInFlight(entry uint32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.inFlight, entry)
}

// fail notes that what is missing never comes.
func (x *fetcher) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.failure == nil {
		x.failure = err
	}
	if x.onFailure != nil {
		x.onFailure()
	}
}

// wait brings all that is missing, and returns when the pod has got it.
func (x *fetcher) wait(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x.mu.Lock()
	x.onFailure = cancel
	gone := x.failure
	x.mu.Unlock()
	if gone != nil {
		return gone
	}
	filled := make(chan error, 1)
	asking, enough := context.WithCancel(ctx)
	go func() {
		defer enough() // all that it still wants it has, whatever is missing in the store
		filled <- x.pager.Wait(ctx)
	}()
	err := x.fetchAll(asking)
	if asking.Err() == nil && err != nil {
		cancel()
	}
	if waited := <-filled; err == nil || asking.Err() != nil {
		err = waited
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.failure != nil:
		return x.failure
	case errors.Is(err, fill.ErrLost):
		return fmt.Errorf("%w: %w", migrate.ErrBereft, err)
	}
	return err
}

// fetchAll brings what is missing in the order of the table: first what the pod's processes want, then what those may want that they
// have forked since.
func (x *fetcher) fetchAll(ctx context.Context) error {
	select {
	case x.turn <- struct{}{}:
		defer func() { <-x.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, all := range []bool{false, true} {
		var entry, behind uint32
		for more := true; more; entry = behind {
			err := x.fetch(ctx, transport.Wide, func() (runs []pager.Run) {
				runs, behind = x.next(entry, all)
				more = len(runs) > 0
				return runs
			})
			if err != nil {
				return err
			}
		}
	}
	return x.pager.Arrived(ctx) // also what an agent before this one was told and hadn't said
}

// next is what is missing from an entry of the table on, as much as a call may ask for, and the entry behind it. What a pod has written
// since the last round is scattered: many runs, of a page each.
func (x *fetcher) next(entry uint32, all bool) (runs []pager.Run, behind uint32) {
	for len(runs) < peer.MaxRuns {
		run, next, ok := x.store.Missing(entry, math.MaxInt, all)
		if !ok {
			break
		}
		runs, entry = append(runs, run), next
	}
	return runs, entry
}

// fetch brings the pages that missing names each time, however often it has to ask, unless they are gone.
func (x *fetcher) fetch(ctx context.Context, kind transport.Kind, missing func() []pager.Run) error {
	for wait, said := minRetry, ""; ; wait = min(2*wait, maxRetry) {
		runs := missing()
		if len(runs) == 0 {
			return nil
		}
		err := x.fetchOnce(ctx, kind, runs)
		if err == nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if removed(x.state.View(), x.plan) {
			err = fmt.Errorf("%w: node %s was removed from the mesh", peer.ErrCopyGone, x.plan.Source)
		}
		if errors.Is(err, peer.ErrCopyGone) {
			err = fmt.Errorf("%w with %s: %w", migrate.ErrBereft, x.plan.Source, err)
			x.fail(err)
			return err
		}
		if err.Error() != said {
			said = err.Error()
			x.log.Warn("a pod waits for memory", "pod", x.plan.Pod.Name, "from", x.plan.Source, "pages", x.store.Absent(), "err", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
		}
	}
}

// removed says that the source of a move was removed from the mesh. A view without the move tells nothing: an agent that has just started
// may have heard of neither.
func removed(v state.View, p migrate.Plan) bool {
	_, moves := v.Migration(p.ID)
	_, known := v.Node(p.Source)
	return moves && !known
}

func (x *fetcher) fetchOnce(ctx context.Context, kind transport.Kind, runs []pager.Run) error {
	var come []pager.Run
	pages := 0
	tell := func() error {
		err := x.pager.Arrived(ctx, come...)
		come, pages = come[:0], 0
		return err
	}
	c := peer.Request{Move: x.plan.ID, Runs: runs, Left: int64(x.store.Absent()), Rate: x.plan.Terms.Bandwidth}
	c.Packed = kind == transport.Wide // who waits for a few pages would wait longer
	err := x.get(ctx, x.plan.Source, kind, c, func(r pager.Run, content []byte) error {
		if err := x.store.Put(r.Space, r.Start, content); err != nil {
			return err
		}
		come = append(come, r)
		if pages += r.Pages; pages < batchPages {
			return nil
		}
		return tell()
	})
	return errors.Join(err, tell())
}
