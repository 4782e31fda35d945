package memsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/state"
)

// PageServer lends the memory of pods that run at their targets already and haven't got all of it: it reads the frozen copies that stand
// here, for as long as the mesh says that their moves are open. It remembers nothing of who has got what, so any call may come again,
// also to an agent that has started since.
type PageServer struct {
	Driver       podDriver
	Node         *node.Node
	FrozenCopies *FrozenCopies
	Log          *slog.Logger
	State        interface{ View() state.View }
	Moves        interface {
		PagesLeft(move string, pages int64) // hears how many the target lacks
		MemoryLost(move string, why error)  // that it will never get them
	}
	LinkRate func(node string) float64 // bytes a second; 0 if that isn't known
}

// ReadPages implements [pageLender].
func (p PageServer) ReadPages(ctx context.Context, to string, c peer.Request) (func(io.Writer) error, error) {
	if err := p.authorise(to, c.Move); err != nil {
		return nil, err
	}
	if len(c.Runs) > peer.MaxRuns {
		return nil, fmt.Errorf("%d runs of pages at once", len(c.Runs))
	}
	for _, r := range c.Runs {
		if r.Pages < 1 {
			return nil, fmt.Errorf("a run of %d pages", r.Pages)
		}
	}
	g, _ := p.State.View().Migration(c.Move)
	m, err := p.open(ctx, g, c.Rate)
	if err == nil {
		err = m.has(c.Runs)
	}
	if err != nil {
		err = fmt.Errorf("reading pod %s at %s: %w", g.Pod, p.Node.Name, err)
		if errors.Is(err, peer.ErrCopyGone) {
			p.Moves.MemoryLost(c.Move, err)
		}
		return nil, err
	}
	read := func(w io.Writer) error {
		return m.writeRuns(c.Runs, w, func(pages int) { p.Moves.PagesLeft(c.Move, c.Left-int64(pages)) })
	}
	return func(w io.Writer) error {
		if w = m.pace.Over(ctx, w); !c.Packed {
			return read(w)
		}
		return batch.Pack(w, func() float64 { return cmp.Or(float64(c.Rate), p.LinkRate(to)) }, read)
	}, nil
}

// authorise makes sure that peer is the target of a move from here that isn't over: nobody else gets anything of the pod's memory.
func (p PageServer) authorise(peer, move string) error {
	g, ok := p.State.View().Migration(move)
	if !ok || !g.Phase.Open() || g.Source != p.Node.Name || g.Target != peer {
		return fmt.Errorf("no move %s from %s to %s is open", move, p.Node.Name, peer)
	}
	return nil
}

// open is the memory of the frozen copy of a move's pod, of which so many bytes a second may be sent.
func (p PageServer) open(ctx context.Context, g state.Migration, rate int64) (*frozenCopy, error) {
	status, err := p.Driver.Status(g.UID)
	switch {
	case errors.Is(err, driver.ErrNotFound), err == nil && !status.Live:
		return nil, peer.ErrCopyGone
	case err != nil:
		return nil, err
	case status.Phase != driver.Frozen:
		return nil, fmt.Errorf("it is %s, and not frozen", status.Phase)
	}
	return p.FrozenCopies.get(ctx, g.ID, func(ctx context.Context) (*frozenCopy, error) {
		c, err := p.Driver.Layout(g.UID)
		if err != nil {
			return nil, err
		}
		m, err := memory.Open(ctx, Containers(c), memory.Options{Tracking: memory.Hash, Log: p.Log.With("part", "memory", "pod", g.Pod)})
		if err != nil {
			return nil, err
		}
		if _, err := m.Scan(ctx); err != nil { // which finds its processes
			return nil, errors.Join(err, m.Close())
		}
		return &frozenCopy{Memory: m, pace: migrate.NewPace(rate)}, nil
	})
}

// frozenCopy is a frozen copy that is being read.
type frozenCopy struct {
	*memory.Memory
	pace *migrate.Pace // of all that is sent of it
}

// has makes sure that the processes are there whose pages are asked for. Frozen as they are, they can be killed.
func (m *frozenCopy) has(runs []pager.Run) error {
	for i, r := range runs {
		if (i == 0 || r.Space != runs[i-1].Space) && m.Ended(r.Space) {
			return fmt.Errorf("%w in part: process %d of container %s was killed", peer.ErrCopyGone, r.Space.Pid, r.Space.Container)
		}
	}
	return nil
}

// writeRuns writes the content of pages, all of it or it fails, and tells how many it has written.
func (m *frozenCopy) writeRuns(runs []pager.Run, w io.Writer, wrote func(pages int)) error {
	pages := 0
	buffer := make([]byte, frame.Chunk/pager.PageSize*pager.PageSize)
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

// FrozenCopies are the frozen copies that are being read, by move.
type FrozenCopies struct {
	mu   sync.Mutex
	open map[string]*frozenCopy
}

// get returns the memory of a move's copy, opened by open the first time.
func (l *FrozenCopies) get(ctx context.Context, move string, open func(context.Context) (*frozenCopy, error)) (*frozenCopy, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.open[move]; m != nil {
		return m, nil
	}
	m, err := open(ctx)
	if err == nil {
		if l.open == nil {
			l.open = map[string]*frozenCopy{}
		}
		l.open[move] = m
	}
	return m, err
}

// Close ends the reading of a copy, which is about to run or to be destroyed.
func (l *FrozenCopies) Close(move string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.open[move]
	delete(l.open, move)
	if m == nil {
		return nil
	}
	return m.Close()
}
