package store

import (
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

// filled is a sealed store that holds what a model holds.
func filled(t testing.TB, rng *rand.Rand, spaces []pager.Space, steps int) (*Sealed, *model) {
	s := newStore(t, 64*mib)
	m := newModel(rng, feed(t, s))
	for range steps {
		m.step(spaces)
	}
	require.NoError(t, m.src.end())
	return sealed(t, s, m.sum()), m
}

func TestViewsAreWhatTheModelIs(t *testing.T) {
	seeds := uint64(3)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 9))
		spaces := manySpaces(5)
		o, m := filled(t, rng, spaces, 120)
		owed := map[int]map[uint64]uint64{} // by view ID
		for i, space := range o.Spaces() {
			owed[i] = withoutZeros(m.pages[space])
		}
		ids := func() (ids []int) {
			for id := range 1000 {
				if owed[id] != nil {
					ids = append(ids, id)
				}
			}
			return ids
		}
		var event uint64
		for range 150 {
			all := ids()
			id := all[rng.IntN(len(all))]
			v, want := o.ByID(id), owed[id]
			addr := []uint64{0, 0x7f00_0000_0000}[rng.IntN(2)] + uint64(rng.IntN(300))*pager.PageSize
			pages := 1 + rng.IntN(64)
			size := uint64(pages) * pager.PageSize
			switch p := rng.IntN(100); {
			case p < 60:
				v.Drop(addr, pages)
				for i := range pages {
					delete(want, addr+uint64(i)*pager.PageSize)
				}
			case p < 75:
				event++
				to := addr + uint64(rng.IntN(500))*pager.PageSize
				if to < addr+size { // mremap rejects overlapping ranges
					to += size
				}
				require.NoError(t, v.Move(addr, to, pages, event))
				require.NoError(t, v.Move(addr, to, pages, event), "again")
				for i := range pages {
					at := uint64(i) * pager.PageSize
					delete(want, to+at)
					if n, ok := want[addr+at]; ok {
						delete(want, addr+at)
						want[to+at] = n
					}
				}
			case p < 85 && len(all) < 30:
				child, err := v.Fork()
				require.NoError(t, err)
				owed[child.ID()] = map[uint64]uint64{}
				for addr, n := range want {
					owed[child.ID()][addr] = n
				}
			case p < 88:
				require.NoError(t, v.End())
				clear(want)
				if id >= len(o.Spaces()) {
					delete(owed, id)
				}
			case p < 94:
				require.NoError(t, o.Punch())
			default: // the pager is killed and replaced
				o = open(t, o.dir)
			}
			for id, want := range owed {
				if id == v.ID() || rng.IntN(8) == 0 {
					agree(t, o, o.ByID(id), want)
				}
			}
		}
		for id := range owed {
			require.NoError(t, o.ByID(id).End())
		}
		require.NoError(t, o.Punch())
	}
}

func TestPunchGivesBackWhatNobodyIsOwed(t *testing.T) {
	s := newStore(t, mib)
	src := feed(t, s)
	require.NoError(t, src.Pages(run(web, 0x1000, 4), 1, append(append(page('a'), page('b')...), append(page('c'), page('d')...)...)))
	require.NoError(t, src.Refs(run(db, 0x1000, 1), 1))
	require.NoError(t, src.end())
	o := sealed(t, s, s.sum)
	require.Equal(t, int64(4*pager.PageSize), size(t, s))

	o.View(web).Drop(0x1000, 2)
	require.NoError(t, o.Punch())
	require.Equal(t, int64(3*pager.PageSize), size(t, s), "the other space is owed one of them")
	child, err := o.View(web).Fork()
	require.NoError(t, err)
	o.View(web).DropAll()
	require.NoError(t, o.View(db).End())
	require.NoError(t, o.Punch())
	require.Equal(t, int64(2*pager.PageSize), size(t, s), "the child is owed them")
	slot, ok := child.Lookup(0x4000)
	require.True(t, ok)
	require.Equal(t, page('d'), read(t, o, slot))
	require.Equal(t, []*View{child}, o.Forked())
	require.Equal(t, web, child.Space())
	require.NoError(t, child.End())
	require.NoError(t, o.Punch())
	require.Zero(t, size(t, s))
	require.Nil(t, o.ByID(child.ID()))
	require.Empty(t, o.Forked())
	require.NoError(t, o.View(pager.Space{}).End(), "an empty one")
	entries, err := os.ReadDir(o.dir)
	require.NoError(t, err)
	for _, e := range entries {
		require.NotContains(t, e.Name(), viewPrefix, "the view of a process that has ended")
	}
}

func size(t testing.TB, s *Store) int64 {
	t.Helper()
	n, err := s.Size()
	require.NoError(t, err)
	return n
}

func TestAbsentPagesArrive(t *testing.T) {
	s := newStore(t, mib)
	src := feed(t, s)
	require.NoError(t, src.Pages(run(web, 0x1000, 1), 1, page('a')))
	require.NoError(t, src.Absent(run(web, 0x2000, 3), 2))
	require.NoError(t, src.Absent(run(web, 0x9000, 1), 5))
	require.NoError(t, src.Freed(run(web, 0x9000, 1)))
	require.NoError(t, src.end())
	agent := sealed(t, s, s.sum)
	filler := open(t, agent.dir)
	require.Equal(t, 3, filler.Absent())
	v := filler.View(web)
	piece, ok := v.nextAbsent(0, 64)
	require.True(t, ok)
	require.Equal(t, Piece{Start: 0x2000, Slot: 2, Pages: 3}, piece)
	piece, ok = v.Next(0, 64)
	require.True(t, ok)
	require.Equal(t, Piece{Start: 0x1000, Slot: 1, Pages: 1}, piece)
	slot, ok := v.Lookup(0x3000)
	require.True(t, ok)
	require.False(t, filler.Present(slot))

	// Present pages are not overwritten, and unknown pages are ignored.
	content := append(append(page('X'), page('b')...), append(page('c'), page('d')...)...)
	require.NoError(t, agent.Put(web, 0x1000, content[:3*pager.PageSize]))
	require.NoError(t, agent.Put(db, 0x1000, content))
	require.True(t, filler.Present(slot))
	require.Equal(t, page('c'), read(t, filler, slot))
	require.Equal(t, page('a'), read(t, filler, 1))
	require.Equal(t, 1, filler.Absent())

	// A restarted agent continues.
	agent = open(t, agent.dir)
	piece, ok = agent.View(web).nextAbsent(0, 64)
	require.True(t, ok)
	require.Equal(t, Piece{Start: 0x4000, Slot: 4, Pages: 1}, piece)
	require.NoError(t, agent.Put(web, 0x4000, append(page('d'), page('e')...)))
	require.Zero(t, filler.Absent())
	_, ok = v.nextAbsent(0, 64)
	require.False(t, ok)
}

// nextAbsent is Next for pages whose content isn't there.
func (v *View) nextAbsent(addr uint64, limit int) (Piece, bool) {
	return v.search(addr, limit, func(slot pager.Slot) bool { return !v.store.Present(slot) })
}
