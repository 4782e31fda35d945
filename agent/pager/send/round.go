package send

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Round holds the statistics of a round. Written pages that are not counted in Sent, Zero, Refs or Deltas were unchanged.
type Round struct {
	Scanned int // pages present
	Written int // pages that may have been written since the previous round and were checked
	Sent    int // pages sent in full
	Zero    int // pages that became zero, sent as a flag
	Refs    int // pages sent as a reference to content that the target has
	Deltas  int // pages sent as a patch
	Absent  int // pages announced without content; see [Sender.Absent]
	Freed   int // pages that are gone
	Bytes   int64
	Took    time.Duration
}

// Round scans the memory of the running pod and sends the changes. It returns once everything is written.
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
		if err := t.sendSum(); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.slots.index.reserve(s.slots.index.live/headroom, s.slots) // grow now rather than during the freeze
		return nil
	})
}

// headroom sets the spare capacity of the index for the final transfer: 1/headroom of its entries.
const headroom = 16

// Final sends the changes since the last round and the table's checksum. The pod must be frozen.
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
		return t.sendFinalSum(scan)
	})
	return round, s.sum, err
}

// Absent replaces Final for post-copy. While the pod is frozen, it sends the list of pages that the target lacks and the
// table's checksum. These pages get slots, but their content stays on the source until it is fetched. Shared memory is sent in
// full, because the restore needs it. If the scan is not exact, pages sent earlier are listed only if their content differs. A
// page that was never sent is listed without being read.
func (s *Sender) Absent(ctx context.Context) (Round, batch.Sum, error) {
	round, err := s.transfer(ctx, finalReaders, func(ctx context.Context, t *transfer) error {
		scan, err := t.lastScan(ctx)
		if err != nil {
			return err
		}
		written, shared := splitShared(t.withOwed(scan))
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
		return t.sendFinalSum(scan)
	})
	return round, s.sum, err
}

// splitShared separates the pages of shared memory from the rest.
func splitShared(written []pager.Run) (rest, shared []pager.Run) {
	for _, r := range written {
		if r.Space.Apart() {
			shared = append(shared, r)
		} else {
			rest = append(rest, r)
		}
	}
	return rest, shared
}
