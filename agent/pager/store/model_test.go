package store

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// model is a minimal model of a pod's memory and of what the source has sent. A page is a number that determines its content; 0
// is zeros.
type model struct {
	rng    *rand.Rand
	src    *source
	pages  map[pager.Space]map[uint64]uint64
	slotOf map[uint64]pager.Slot // of a content
	holds  map[pager.Slot]uint64
	refs   map[uint64]int // number of pages with each content
	free   []pager.Slot
	next   pager.Slot
}

func newModel(rng *rand.Rand, src *source) *model {
	return &model{rng: rng, src: src, pages: map[pager.Space]map[uint64]uint64{}, slotOf: map[uint64]pager.Slot{}, holds: map[pager.Slot]uint64{}, refs: map[uint64]int{}, next: 1}
}

// contentOf returns the page for a number. Numbers that differ only in the low byte give pages that differ only at the start.
func contentOf(n uint64) []byte {
	b := make([]byte, pager.PageSize)
	binary.LittleEndian.PutUint64(b, n>>8)
	for i := 8; i < len(b); i *= 2 {
		copy(b[i:], b[:i])
	}
	binary.LittleEndian.PutUint64(b, n)
	return b
}

// put sets a page's content in the model and sends the change to the store as a source would.
func (m *model) put(s pager.Space, addr, n uint64) {
	t := m.src.t
	old, known := m.pages[s][addr]
	m.forget(s, addr)
	if m.pages[s] == nil {
		m.pages[s] = map[uint64]uint64{}
	}
	m.pages[s][addr] = n
	r := run(s, addr, 1)
	if n == 0 {
		require.NoError(t, m.src.Zeros(r))
		return
	}
	m.refs[n]++
	if slot, ok := m.slotOf[n]; ok {
		require.NoError(t, m.src.Refs(r, slot))
		return
	}
	slot := m.next
	if len(m.free) > 0 {
		slices.Sort(m.free)
		slot, m.free = m.free[0], m.free[1:]
	} else {
		m.next++
	}
	base, isThere := m.slotOf[old], m.refs[old] > 0
	if known && old != 0 && !isThere { // its slot was just freed, and perhaps reused for this page
		for s, c := range m.holds {
			if c == old {
				base, isThere = s, true
			}
		}
	}
	if known && isThere && old>>8 == n>>8 {
		require.NoError(t, m.src.Delta(s, addr, slot, base, batch.AppendPatch(nil, contentOf(old), contentOf(n))))
	} else {
		require.NoError(t, m.src.Pages(r, slot, contentOf(n)))
	}
	m.slotOf[n], m.holds[slot] = slot, n
}

// forget makes a page unknown in the model.
func (m *model) forget(s pager.Space, addr uint64) {
	n, known := m.pages[s][addr]
	if !known {
		return
	}
	delete(m.pages[s], addr)
	if n == 0 {
		return
	}
	if m.refs[n]--; m.refs[n] == 0 {
		m.free = append(m.free, m.slotOf[n])
		delete(m.slotOf, n)
		delete(m.refs, n)
	}
}

// step applies one random change to the pod.
func (m *model) step(spaces []pager.Space) {
	t, rng := m.src.t, m.rng
	s := spaces[rng.IntN(len(spaces))]
	// Use three address ranges, one of them near the highest address.
	base := []uint64{0, 0x7f00_0000_0000, batch.MaxAddress - 400*pager.PageSize}[rng.IntN(3)]
	page := rng.IntN(300)
	addr := base + uint64(page)*pager.PageSize
	switch p := rng.IntN(100); {
	case p < 70: // a run is written
		n := uint64(rng.IntN(200)+1)<<8 | uint64(rng.IntN(4))
		for i := range 1 + rng.IntN(90) {
			m.put(s, addr+uint64(i)*pager.PageSize, n+uint64(i)<<8)
		}
	case p < 80:
		m.put(s, addr, 0)
	case p < 85: // changed a little
		if old := m.pages[s][addr]; old != 0 {
			m.put(s, addr, old&^0xff|uint64(rng.IntN(256)))
		}
	case p < 97:
		pages := 1 + rng.IntN(100)
		if rng.IntN(4) == 0 {
			pages = int(min((batch.MaxAddress-addr)/pager.PageSize, 4*batch.MaxRun)) // a longer run is split
		}
		require.NoError(t, m.src.Freed(run(s, addr, pages)))
		for a := range m.pages[s] {
			if addr <= a && a < addr+uint64(pages)*pager.PageSize {
				m.forget(s, a)
			}
		}
	default:
		require.NoError(t, m.src.Ended(s))
		for a := range m.pages[s] {
			m.forget(s, a)
		}
	}
}

func (m *model) sum() batch.Sum {
	sum := newTotal()
	for s, pages := range m.pages {
		for addr, n := range pages {
			sum.page(s, addr, contentOf(n))
		}
	}
	return sum.Sum
}

func manySpaces(n int) []pager.Space {
	spaces := make([]pager.Space, n)
	for i := range spaces {
		spaces[i] = pager.Space{Container: fmt.Sprintf("c%d", i%3), Pid: i}
	}
	return spaces
}

// agree compares a view with the expected pending pages.
func agree(t testing.TB, o *Sealed, v *View, want map[uint64]uint64) {
	t.Helper()
	got := 0
	for addr := uint64(0); ; {
		p, ok := v.Next(addr, 7)
		if !ok {
			break
		}
		require.Positive(t, p.Pages)
		require.GreaterOrEqual(t, p.Start, addr)
		for i := range p.Pages {
			a := p.Start + uint64(i)*pager.PageSize
			n, owed := want[a]
			require.True(t, owed, "page %#x isn't owed", a)
			require.Equal(t, contentOf(n), read(t, o, p.Slot+pager.Slot(i)), "page %#x", a)
			slot, ok := v.Lookup(a)
			require.True(t, ok)
			require.Equal(t, p.Slot+pager.Slot(i), slot)
			got++
		}
		addr = p.Start + uint64(p.Pages)*pager.PageSize
	}
	require.Equal(t, len(want), got)
	require.Equal(t, got, v.Left())
}

func withoutZeros(pages map[uint64]uint64) map[uint64]uint64 {
	owed := map[uint64]uint64{}
	for addr, n := range pages {
		if n != 0 {
			owed[addr] = n
		}
	}
	return owed
}

func TestStoreIsWhatTheModelIs(t *testing.T) {
	seeds := uint64(2)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 5))
		s := newStore(t, 64*mib)
		m := newModel(rng, feed(t, s))
		spaces := manySpaces(12)
		for range 400 {
			m.step(spaces)
			if rng.IntN(50) == 0 {
				m.src.sync()
			}
		}
		sum := m.sum()
		require.NoError(t, m.src.Sum(sum))
		require.NoError(t, m.src.end())
		o := sealed(t, s, sum)
		for _, space := range spaces {
			agree(t, o, o.View(space), withoutZeros(m.pages[space]))
		}
		info, err := s.file.Stat()
		require.NoError(t, err)
		require.LessOrEqual(t, info.Size(), int64(m.next)*pager.PageSize, "slots of contents that nothing has are used again")
	}
}
