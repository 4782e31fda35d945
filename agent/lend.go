package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// maxLentRuns bounds the runs of a call: with names of containers of 63 letters it stays below maxCall.
const maxLentRuns = 16 << 10

// errGone is that the frozen copy of a pod that runs elsewhere is no more, or a process of it.
var errGone = errors.New("its frozen copy is gone")

// lender lends the memory of pods that run at their targets already and haven't got all of it: it reads the frozen copies that stand
// here, for as long as the mesh says that their moves are open. It remembers nothing of who has got what, so any call may come again,
// also to an agent that has started since.
type lender struct {
	*host
	ledger interface{ View() state.View }
	moves  interface {
		left(move string, pages int64) // hears how many the target lacks
		gone(move string, why error)   // that it will never get them
	}
	linkRate func(node string) float64 // bytes a second; 0 if that isn't known
}

// Lend implements [pageLender].
func (l lender) Lend(ctx context.Context, peer string, c call) (func(io.Writer) error, error) {
	if err := l.authorise(peer, c.Move); err != nil {
		return nil, err
	}
	if len(c.Runs) > maxLentRuns {
		return nil, fmt.Errorf("%d runs of pages at once", len(c.Runs))
	}
	for _, r := range c.Runs {
		if r.Pages < 1 {
			return nil, fmt.Errorf("a run of %d pages", r.Pages)
		}
	}
	g, _ := l.ledger.View().Migration(c.Move)
	m, err := l.frozen(ctx, g, c.Rate)
	if err == nil {
		err = m.has(c.Runs)
	}
	if err != nil {
		err = fmt.Errorf("reading pod %s at %s: %w", g.Pod, l.node, err)
		if errors.Is(err, errGone) {
			l.moves.gone(c.Move, err)
		}
		return nil, err
	}
	read := func(w io.Writer) error {
		return m.writeRuns(c.Runs, w, func(pages int) { l.moves.left(c.Move, c.Left-int64(pages)) })
	}
	return func(w io.Writer) error {
		if w = m.pace.Over(ctx, w); !c.Packed {
			return read(w)
		}
		return batch.Pack(w, func() float64 { return cmp.Or(float64(c.Rate), l.linkRate(peer)) }, read)
	}, nil
}

// authorise makes sure that peer is the target of a move from here that isn't over: nobody else gets anything of the pod's memory.
func (l lender) authorise(peer, move string) error {
	g, ok := l.ledger.View().Migration(move)
	if !ok || !g.Phase.Open() || g.Source != l.node || g.Target != peer {
		return fmt.Errorf("no move %s from %s to %s is open", move, l.node, peer)
	}
	return nil
}

// frozen is the memory of the frozen copy of a move's pod, of which so many bytes a second may be sent.
func (l lender) frozen(ctx context.Context, g state.Migration, rate int64) (*loan, error) {
	status, err := l.runtime.Status(g.UID)
	switch {
	case errors.Is(err, pod.ErrNotFound), err == nil && len(status.Live()) == 0:
		return nil, errGone
	case err != nil:
		return nil, err
	case status.Phase != pod.Frozen:
		return nil, fmt.Errorf("it is %s, and not frozen", status.Phase)
	}
	return l.lent.get(ctx, g.ID, func(ctx context.Context) (*loan, error) {
		c, err := l.runtime.Checkpoint(g.UID)
		if err != nil {
			return nil, err
		}
		m, err := memory.Open(ctx, memoryOf(c), memory.Options{Tracking: memory.Hash, Log: l.log.With("part", "memory", "pod", g.Pod)})
		if err != nil {
			return nil, err
		}
		if _, err := m.Scan(ctx); err != nil { // which finds its processes
			return nil, errors.Join(err, m.Close())
		}
		return &loan{Memory: m, pace: migrate.NewPace(rate)}, nil
	})
}

// loan is a frozen copy that is being read.
type loan struct {
	*memory.Memory
	pace *migrate.Pace // of all that is sent of it
}

// has makes sure that the processes are there whose pages are asked for. Frozen as they are, they can be killed.
func (m *loan) has(runs []pager.Run) error {
	for i, r := range runs {
		if (i == 0 || r.Space != runs[i-1].Space) && m.Ended(r.Space) {
			return fmt.Errorf("%w in part: process %d of container %s was killed", errGone, r.Space.Pid, r.Space.Container)
		}
	}
	return nil
}

// writeRuns writes the content of pages, all of it or it fails, and tells how many it has written.
func (m *loan) writeRuns(runs []pager.Run, w io.Writer, wrote func(pages int)) error {
	pages := 0
	buffer := make([]byte, chunk/pager.PageSize*pager.PageSize)
	for _, r := range runs {
		for r.Pages > 0 {
			n, err := m.Read(r, buffer[:min(len(buffer), r.Pages*pager.PageSize)])
			if err == nil && n == 0 {
				err = fmt.Errorf("the page of %s at %#x isn't there", r.Space, r.Start)
			}
			if err != nil {
				return err
			}
			if _, err := w.Write(buffer[:n]); err != nil {
				return err
			}
			r.Start, r.Pages = r.Start+uint64(n), r.Pages-n/pager.PageSize
			pages += n / pager.PageSize
			wrote(pages)
		}
	}
	return nil
}

// lent are the frozen copies that are being read, by move.
type lent struct {
	mu   sync.Mutex
	open map[string]*loan
}

func newLent() *lent { return &lent{open: map[string]*loan{}} }

// get returns the memory of a move's copy, opened by open the first time.
func (l *lent) get(ctx context.Context, move string, open func(context.Context) (*loan, error)) (*loan, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.open[move]; m != nil {
		return m, nil
	}
	m, err := open(ctx)
	if err == nil {
		l.open[move] = m
	}
	return m, err
}

// close ends the reading of a copy, which is about to run or to be destroyed.
func (l *lent) close(move string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.open[move]
	delete(l.open, move)
	if m == nil {
		return nil
	}
	return m.Close()
}

// left hears how far the target of a move from here is.
func (m *moves) left(id string, pages int64) {
	if x := m.under(id); x != nil {
		x.departure.Left(pages)
	}
}

// gone hears that it won't get further.
func (m *moves) gone(id string, why error) {
	if x := m.under(id); x != nil {
		x.departure.Bereft(why)
	}
}

// under is the move that is under way with that id, nil if there is none.
func (m *moves) under(id string) *move {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running[id]
}
