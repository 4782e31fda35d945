package send

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
)

// page is one page whose content has been read.
type page struct {
	space  pager.Space
	number uint64
	slot   pager.Slot // its previous slot; none for a new page
	again  bool       // it has changed before
}

func (p page) run() pager.Run {
	return pager.Run{Space: p.space, Start: p.number * pager.PageSize, Pages: 1}
}

// sendChanges compares what was read with what the target has, and sends the difference.
func (t *transfer) sendChanges(c *chunk) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := 0
	for _, run := range c.runs {
		sp := t.space(run.Space)
		first := run.Start / pager.PageSize
		l := sp.make(first)
		for i := range uint64(run.Pages) {
			place := (first + i) % leafPages
			p := page{space: run.Space, number: first + i, slot: l.slots[place]}
			content, hash, gone := c.content[at*pager.PageSize:][:pager.PageSize], c.hashes[at], c.gone[at]
			at++
			if gone {
				if t.frozen {
					return fmt.Errorf("read the page of %s at %x: it isn't there, though the pod stands still", p.space, p.run().Start)
				}
				t.owed.add(p.space, p.number)
				continue
			}
			if p.slot != none && t.slots.hash(p.slot) == hash {
				continue
			}
			if p.slot != none {
				word, bit := &l.changed[place/64], uint64(1)<<(place%64)
				p.again = *word&bit != 0
				*word |= bit
				t.sum.Remove(t.hasher, sp.key, p.run().Start, t.slots.hash(p.slot))
			}
			x, err := t.change(p, hash, content)
			if err != nil {
				return fmt.Errorf("send the page of %s at %x: %w", p.space, p.run().Start, err)
			}
			t.sum.Add(t.hasher, sp.key, p.run().Start, t.slots.hash(x))
			l.slots[place] = x
		}
	}
	return nil
}

// space returns the table of a space, creating it if needed.
func (s *Sender) space(of pager.Space) *space {
	sp := s.spaces[of]
	if sp == nil {
		sp = &space{key: s.hasher.Space(of)}
		s.spaces[of] = sp
	}
	return sp
}

// sendSum sends the current checksum of the table.
func (t *transfer) sendSum() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.encoder.Sum(t.sum)
}

// sendFinalSum sends the final checksum. It first compares the table's size with the last scan's page count, because the table
// was built over many rounds and a missing page would read as zeros.
func (t *transfer) sendFinalSum(scan pager.Scan) error {
	if t.sum.Entries != uint64(scan.Present) {
		return fmt.Errorf("the pod has %d pages, and %d were sent", scan.Present, t.sum.Entries)
	}
	return t.sendSum()
}
