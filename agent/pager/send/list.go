package send

import (
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// list announces pages as absent without reading them.
func (t *transfer) list(written []pager.Run, want func(*leaf, int) bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pick(written, want, func(run pager.Run) error {
		first, err := t.slots.addMissing(run.Pages)
		if err != nil {
			return err
		}
		sp := t.space(run.Space)
		start := run.Start / pager.PageSize
		l := sp.make(start)
		for i := range uint64(run.Pages) {
			old, address := &l.slots[(start+i)%leafPages], (start+i)*pager.PageSize
			if *old != none {
				t.sum.Remove(t.hasher, sp.key, address, t.slots.hash(*old))
				t.slots.drop(*old)
			}
			t.sum.Add(t.hasher, sp.key, address, batch.Missing())
			*old = first + pager.Slot(i)
		}
		t.round.Absent += run.Pages
		return t.encoder.Absent(run, first)
	})
}

// listOne announces as absent one page that was read and differs from the target's copy.
func (t *transfer) listOne(p page) (pager.Slot, error) {
	x, err := t.slots.addMissing(1)
	if err != nil {
		return 0, err
	}
	t.round.Absent++
	return x, t.encoder.Absent(p.run(), x)
}
