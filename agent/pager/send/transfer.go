package send

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/pager"
)

// transfer runs one round: it starts the readers and the writer, calls body, and stops them. An error makes the sender
// unusable, because the target's state is then unknown.
func (s *Sender) transfer(ctx context.Context, readers int, body func(context.Context, *transfer) error) (Round, error) {
	if s.broken != nil {
		return Round{}, fmt.Errorf("send memory pages: the stream was broken off before: %w", s.broken)
	}
	begun, before := time.Now(), s.outlet.taken.Load()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.outlet.start(ctx, cancel)
	t := &transfer{Sender: s, readers: startReaders(ctx, readers, s.chunks, s.reader, s.hasher)}
	err := body(ctx, t)
	s.chunks = t.readers.close()
	if err == nil {
		err = s.flush()
	}
	if err != nil {
		cancel(err)
	}
	if failed := s.outlet.stop(); failed != nil {
		err = failed // the root cause of any other error
	}
	s.broken = err
	s.unsent.Store(0)
	t.round.Bytes, t.round.Took = s.outlet.taken.Load()-before, time.Since(begun)
	return t.round, err
}

// flush sends the encoder's buffered operations.
func (s *Sender) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.encoder.Flush()
}

// transfer is a round in progress.
type transfer struct {
	*Sender
	readers *readers
	chunk   *chunk // collects the next runs to read; may be nil
	round   Round
	listing bool // changed pages are announced as absent instead of sent
}

// scan scans the memory and removes freed pages and ended spaces from the table.
func (t *transfer) scan(ctx context.Context) (pager.Scan, error) {
	scan, err := t.reader.Scan(ctx)
	if err != nil {
		return scan, fmt.Errorf("scan the memory of the pod: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.scans++
	t.round.Scanned = scan.Present
	for _, r := range scan.Written {
		t.round.Written += r.Pages
	}
	t.unsent.Store(int64(t.round.Written))
	if t.scans == 1 {
		t.slots.index.reserve(t.round.Written, t.slots)
	}
	for _, sp := range scan.Ended {
		delete(t.owed, sp)
		if err := t.end(sp); err != nil {
			return scan, err
		}
	}
	for _, r := range scan.Freed {
		t.owed.forget(r)
		if err := t.free(r); err != nil {
			return scan, err
		}
	}
	return scan, nil
}

// lastScan scans the frozen pod. From then on no slot is overwritten, because images refer to the slots.
func (t *transfer) lastScan(ctx context.Context) (pager.Scan, error) {
	t.frozen = true
	t.mu.Lock()
	t.slots.hold = true
	t.mu.Unlock()
	return t.scan(ctx)
}

// withOwed returns the scan's written pages plus those that couldn't be read last time.
func (t *transfer) withOwed(scan pager.Scan) []pager.Run {
	if len(t.owed) == 0 {
		return scan.Written
	}
	written := append(t.owed.runs(), scan.Written...)
	t.owed = owed{}
	return written
}

// send reads the pages of written that want selects, and sends those that changed.
func (t *transfer) send(written []pager.Run, want func(*leaf, int) bool) error {
	return t.pick(written, want, t.read)
}

// all selects every page.
func all(*leaf, int) bool { return true }

// pick calls do for each run of pages that want selects, split at leaf boundaries.
func (t *transfer) pick(written []pager.Run, want func(*leaf, int) bool, do func(pager.Run) error) error {
	for _, run := range written {
		sp := t.spaces[run.Space]
		for page, end := run.Start/pager.PageSize, run.End()/pager.PageSize; page < end; {
			var l *leaf
			first := int(page % leafPages)
			if sp != nil {
				l, _ = sp.at(page)
			}
			last := int(min(leafPages, uint64(first)+end-page))
			for i := first; i < last; {
				picked, from := want(l, i), i
				for i++; i < last && want(l, i) == picked; i++ {
				}
				if !picked {
					continue
				}
				if err := do(pager.Run{Space: run.Space, Start: (page + uint64(from-first)) * pager.PageSize, Pages: i - from}); err != nil {
					return err
				}
			}
			page += uint64(last - first)
		}
	}
	return nil
}

// read queues a run for reading. When no chunk is free, it first sends the changes in the oldest one.
func (t *transfer) read(run pager.Run) error {
	for run.Pages > 0 {
		if t.chunk == nil {
			if len(t.readers.spare) == 0 {
				if err := t.sendOldest(); err != nil {
					return err
				}
			}
			last := len(t.readers.spare) - 1
			t.chunk, t.readers.spare = t.readers.spare[last], t.readers.spare[:last]
		}
		n := min(run.Pages, chunkPages-t.chunk.pages)
		t.chunk.runs = append(t.chunk.runs, pager.Run{Space: run.Space, Start: run.Start, Pages: n})
		t.chunk.pages += n
		run.Start, run.Pages = run.Start+uint64(n)*pager.PageSize, run.Pages-n
		if t.chunk.pages == chunkPages {
			t.readers.submit(t.chunk)
			t.chunk = nil
		}
	}
	return nil
}

// finish waits for all queued reads and sends their changes.
func (t *transfer) finish() error {
	if t.chunk != nil {
		t.readers.submit(t.chunk)
		t.chunk = nil
	}
	for len(t.readers.flight) > 0 {
		if err := t.sendOldest(); err != nil {
			return err
		}
	}
	return nil
}

func (t *transfer) sendOldest() error {
	c, err := t.readers.oldest()
	if err == nil {
		err = t.sendChanges(c)
		t.unsent.Add(-int64(c.pages))
	}
	t.readers.recycle(c)
	return err
}
