package send

import (
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// change sends a changed page in the cheapest encoding and returns its new slot.
func (t *transfer) change(p page, h batch.Hash, content []byte) (pager.Slot, error) {
	if h == t.slots.hash(pager.Zero) {
		t.round.Zero++
		t.slots.drop(p.slot)
		return pager.Zero, t.encoder.Zeros(p.run())
	}
	if x, there := t.slots.find(h); there {
		t.round.Refs++
		t.slots.refer(x)
		t.slots.drop(p.slot)
		return x, t.encoder.Refs(p.run(), x)
	}
	if t.listing {
		t.slots.drop(p.slot)
		return t.listOne(p)
	}
	return t.sendContent(p, h, content)
}

// sendContent sends content that the target lacks, as a patch if that is smaller than the page.
func (t *transfer) sendContent(p page, h batch.Hash, content []byte) (x pager.Slot, err error) {
	t.patch = t.patch[:0]
	if p.slot != none {
		was := t.slots.hash(p.slot)
		base := t.recent.take(was)
		if base != nil {
			t.patch = batch.AppendPatch(t.patch, base, content)
		} else {
			t.patch = batch.AppendBlocks(t.patch, was, h, content)
		}
		if p.again {
			t.recent.put(h, content, base)
		}
	}
	if x = p.slot; t.slots.only(x) {
		t.slots.change(x, h) // in place, so that adjacent slots stay adjacent
	} else {
		if x, err = t.slots.add(h); err != nil {
			return 0, err
		}
		t.slots.drop(p.slot)
	}
	if n := len(t.patch); n > 0 && n < pager.PageSize {
		t.round.Deltas++
		return x, t.encoder.Delta(p.space, p.run().Start, x, p.slot, t.patch)
	}
	t.round.Sent++
	return x, t.encoder.Pages(p.run(), x, content)
}

// free removes the pages of run from the table.
func (t *transfer) free(run pager.Run) error {
	sp := t.spaces[run.Space]
	if sp == nil {
		return nil
	}
	return sp.sweep(run.Start/pager.PageSize, run.End()/pager.PageSize, func(number uint64, x pager.Slot) (pager.Slot, error) {
		p := page{space: run.Space, number: number}
		t.sum.Remove(t.hasher, sp.key, p.run().Start, t.slots.hash(x))
		t.slots.drop(x)
		t.round.Freed++
		return none, t.encoder.Freed(p.run())
	})
}

// end removes a space from the table.
func (t *transfer) end(of pager.Space) error {
	sp := t.spaces[of]
	if sp == nil {
		return nil
	}
	delete(t.spaces, of)
	for i, l := range sp.leaves {
		for j, x := range l.slots {
			if x != none {
				t.sum.Remove(t.hasher, sp.key, (sp.bases[i]*leafPages+uint64(j))*pager.PageSize, t.slots.hash(x))
				t.slots.drop(x)
				t.round.Freed++
			}
		}
	}
	return t.encoder.Ended(of)
}
