package send

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Round tells what a round took. Of the pages that were written Sent, Zero, Refs and Deltas crossed; the others were as before.
type Round struct {
	Scanned int // pages there are
	Written int // of those, the pages that may have been written since the round before, and so were looked at
	Sent    int // pages whose content crossed whole
	Zero    int // pages that have become zero: a flag
	Refs    int // pages whose content the target had in another place: a reference
	Deltas  int // pages that crossed as what of them has changed
	Absent  int // pages that were listed, without content: [Sender.Absent]
	Freed   int // pages that are gone
	Bytes   int64
	Took    time.Duration
}

// Round scans the memory of the running pod and sends what has changed. It returns when the writer has taken it all.
func (s *Sender) Round(ctx context.Context) (Round, error) {
	return s.transfer(ctx, s.options.Readers, func(ctx context.Context, t *transfer) error {
		scan, err := t.scan(ctx)
		if err != nil {
			return err
		}
		if err := t.send(t.withOwed(scan), all); err != nil {
			return err
		}
		if err := t.finish(); err != nil {
			return err
		}
		if err := t.tellSum(); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.slots.index.reserve(s.slots.index.live/headroom, s.slots) // now, not while the pod stands still
		return nil
	})
}

// headroom is the part of the index that is kept free for the final transfer.
const headroom = 16

// Final sends, while the pod is frozen, all that has changed since the last round, and what it must add up to.
func (s *Sender) Final(ctx context.Context) (Round, batch.Sum, error) {
	round, err := s.transfer(ctx, finalReaders, func(ctx context.Context, t *transfer) error {
		scan, err := t.lastScan(ctx)
		if err != nil {
			return err
		}
		if err := t.send(t.withOwed(scan), all); err != nil {
			return err
		}
		if err := t.finish(); err != nil {
			return err
		}
		return t.tellLast(scan)
	})
	return round, s.sum, err
}

// Absent tells, while the pod is frozen, what the target lacks, and what the table adds up to: pages get their slots, but
// their content stays here until it is asked for; but that of shared memory is sent, as a restore needs all of it. Of what isn't known to have changed only what is unequal is listed; a page that
// was never sent is listed without being read.
func (s *Sender) Absent(ctx context.Context) (Round, batch.Sum, error) {
	round, err := s.transfer(ctx, finalReaders, func(ctx context.Context, t *transfer) error {
		scan, err := t.lastScan(ctx)
		if err != nil {
			return err
		}
		written, shared := apart(t.withOwed(scan))
		if err := t.send(shared, all); err != nil {
			return err
		}
		if err := t.finish(); err != nil {
			return err
		}
		t.listing = true
		if scan.Exact {
			err = t.list(written, all)
		} else {
			known := func(l *leaf, i int) bool { return l != nil && l.slots[i] != none }
			if err = t.send(written, known); err == nil {
				err = t.finish()
			}
			if err == nil {
				err = t.list(written, func(l *leaf, i int) bool { return !known(l, i) })
			}
		}
		if err != nil {
			return err
		}
		return t.tellLast(scan)
	})
	return round, s.sum, err
}

// apart takes the pages of shared memory out.
func apart(written []pager.Run) (rest, shared []pager.Run) {
	for _, r := range written {
		if r.Space.Apart() {
			shared = append(shared, r)
		} else {
			rest = append(rest, r)
		}
	}
	return rest, shared
}
