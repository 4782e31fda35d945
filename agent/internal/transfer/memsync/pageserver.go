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
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/memory"
	"github.com/drover-mesh/drover/state"
)

// PageServer serves pages to pods that have resumed on their target before all memory has arrived. It reads them from the
// frozen copies on this node, as long as the move is open. It does not track what it has sent, so any request can be repeated,
// even after an agent restart.
type PageServer struct {
	Driver       podDriver
	Node         *node.Node
	FrozenCopies *FrozenCopies
	Log          *slog.Logger
	State        interface{ View() state.View }
	Moves        interface {
		PagesLeft(move string, pages int64) // reports how many pages the target still lacks
		MemoryLost(move string, why error)  // reports that it will never get them
	}
	LinkRate func(node string) float64 // bytes a second; 0 if unknown
}

// ReadPages checks a request from node to, and returns a function that writes the requested pages.
func (p PageServer) ReadPages(ctx context.Context, to string, req peer.Request) (func(io.Writer) error, error) {
	if err := p.authorize(to, req.Move); err != nil {
		return nil, err
	}
	if len(req.Runs) > peer.MaxRuns {
		return nil, fmt.Errorf("too many runs of pages in one request: %d", len(req.Runs))
	}
	for _, r := range req.Runs {
		if r.Pages < 1 {
			return nil, fmt.Errorf("invalid run of %d pages", r.Pages)
		}
	}
	g, _ := p.State.View().Migration(req.Move)
	m, err := p.open(ctx, g, req.Rate)
	if err == nil {
		err = m.checkAlive(req.Runs)
	}
	if err != nil {
		err = fmt.Errorf("reading pod %s at %s: %w", g.Pod, p.Node.Name, err)
		if errors.Is(err, peer.ErrCopyGone) {
			p.Moves.MemoryLost(req.Move, err)
		}
		return nil, err
	}
	read := func(w io.Writer) error {
		return m.writeRuns(req.Runs, w, func(pages int) { p.Moves.PagesLeft(req.Move, req.Left-int64(pages)) })
	}
	return func(w io.Writer) error {
		if w = m.pace.Over(ctx, w); !req.Packed {
			return read(w)
		}
		return batch.Pack(w, func() float64 { return cmp.Or(float64(req.Rate), p.LinkRate(to)) }, read)
	}, nil
}

// authorize checks that peer is the target of an open move from this node. No other node may read the pod's memory.
func (p PageServer) authorize(peer, move string) error {
	g, ok := p.State.View().Migration(move)
	if !ok || !g.Phase.Open() || g.Source != p.Node.Name || g.Target != peer {
		return fmt.Errorf("no move %s from %s to %s is open", move, p.Node.Name, peer)
	}
	return nil
}

// open returns the frozen copy of a move's pod. rate limits how many bytes a second are sent from it.
func (p PageServer) open(ctx context.Context, g state.Migration, rate int64) (*frozenCopy, error) {
	status, err := p.Driver.Status(g.UID)
	switch {
	case errors.Is(err, driver.ErrNotFound), err == nil && !status.Live:
		return nil, peer.ErrCopyGone
	case err != nil:
		return nil, err
	case status.Phase != driver.Frozen:
		return nil, fmt.Errorf("it is %s, not frozen", status.Phase)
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
		if _, err := m.Scan(ctx); err != nil { // the scan finds the pod's processes
			return nil, errors.Join(err, m.Close())
		}
		return &frozenCopy{Memory: m, pace: migrate.NewPace(rate)}, nil
	})
}

// frozenCopy is the opened memory of a frozen pod.
type frozenCopy struct {
	*memory.Memory
	pace *migrate.Pace // shared by all requests for this copy
}

// checkAlive checks that the processes that own the runs still exist. Frozen processes can be killed.
func (m *frozenCopy) checkAlive(runs []pager.Run) error {
	for i, r := range runs {
		if (i == 0 || r.Space != runs[i-1].Space) && m.Ended(r.Space) {
			return fmt.Errorf("%w in part: process %d of container %s was killed", peer.ErrCopyGone, r.Space.Pid, r.Space.Container)
		}
	}
	return nil
}

// writeRuns writes the content of all runs or fails. It reports the running total of pages to wrote.
func (m *frozenCopy) writeRuns(runs []pager.Run, w io.Writer, wrote func(pages int)) error {
	pages := 0
	buffer := make([]byte, frame.Chunk/pager.PageSize*pager.PageSize)
	for _, r := range runs {
		for r.Pages > 0 {
			n, err := m.Read(r, buffer[:min(len(buffer), r.Pages*pager.PageSize)])
			if err == nil && n == 0 {
				err = fmt.Errorf("the page of %s at %#x does not exist", r.Space, r.Start)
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

// FrozenCopies caches the opened frozen copies, by move ID.
type FrozenCopies struct {
	mu   sync.Mutex
	open map[string]*frozenCopy
}

// get returns the copy of a move, and calls open the first time.
func (fc *FrozenCopies) get(ctx context.Context, move string, open func(context.Context) (*frozenCopy, error)) (*frozenCopy, error) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if m := fc.open[move]; m != nil {
		return m, nil
	}
	m, err := open(ctx)
	if err == nil {
		if fc.open == nil {
			fc.open = map[string]*frozenCopy{}
		}
		fc.open[move] = m
	}
	return m, err
}

// Close closes the copy of a move. Call it before the copy is thawed or destroyed.
func (fc *FrozenCopies) Close(move string) error {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	m := fc.open[move]
	delete(fc.open, move)
	if m == nil {
		return nil
	}
	return m.Close()
}
