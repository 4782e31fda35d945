package send

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// TestSlotsAreWhatAMapWouldSay compares slots with maps under random operations. The hashes share few start positions and tags,
// so that probe sequences are long.
func TestSlotsAreWhatAMapWouldSay(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	hash := func(n uint64) (h batch.Hash) {
		binary.LittleEndian.PutUint64(h[:], n)
		binary.LittleEndian.PutUint64(h[len(h)-8:], n<<60|n%3)
		return h
	}
	s := newSlots(hash(0), 5000)
	has, count := map[uint64]pager.Slot{}, make([]int, 5000) // slot by content; page count by slot
	content := map[pager.Slot]uint64{}
	peak := 0
	for step := range 20000 {
		n := 1 + rng.Uint64N(1000)
		if step > 14000 { // the index shrinks and is rebuilt in place
			n = 1 + rng.Uint64N(200)
		}
		x, found := s.find(hash(n))
		want, there := has[n]
		require.Equal(t, there, found, "content %d", n)
		require.Equal(t, want, x)
		switch {
		case !found:
			x, err := s.add(hash(n))
			require.NoError(t, err)
			require.Zero(t, count[x], "slot %d is given out while it is used", x)
			require.False(t, slices.Contains(count[1:x], 0), "a slot lower than %d is free", x)
			has[n], count[x], content[x] = x, 1, n
		case rng.IntN(3) == 0:
			for range 1 + rng.IntN(2)*rng.IntN(600) {
				s.refer(x)
				count[x]++
			}
		case count[x] == 1 && rng.IntN(3) == 0:
			require.True(t, s.only(x))
			if other := n + 3000; has[other] == 0 {
				s.change(x, hash(other))
				delete(has, n)
				has[other], content[x] = x, other
			}
		default:
			require.Equal(t, count[x] == 1, s.only(x))
			for range 1 + rng.IntN(count[x]) {
				count[x]--
				s.drop(x)
			}
			if count[x] == 0 {
				delete(has, content[x])
			}
		}
		peak = max(peak, len(has))
		require.LessOrEqual(t, int(s.high)-1, peak)
		require.Equal(t, len(has), s.index.live)
	}
}

// The index has an entry for every page of a pod, so a rebuild must not need a second copy.
func TestIndexMakesRoomInPlace(t *testing.T) {
	const pages = 10_000
	hasher, page := batch.NewHasher(1), make([]byte, pager.PageSize)
	next := func(n int) batch.Hash {
		binary.LittleEndian.PutUint32(page, uint32(n+1))
		return hasher.Page(page)
	}
	s := newSlots(hasher.Zero(), pages)
	s.index.reserve(pages, s)
	first := &s.index.tags[0]
	for n := range 3 * pages {
		if n < pages {
			_, err := s.add(next(n))
			require.NoError(t, err)
		} else {
			s.change(pager.Slot(1+n%pages), next(n))
		}
	}
	s.index.reserve(pages/headroom, s)
	require.Same(t, first, &s.index.tags[0])
	for n := range 3 * pages {
		_, there := s.find(next(n))
		require.Equal(t, n >= 2*pages, there)
	}
}

func TestHeldSlotsKeepTheirContent(t *testing.T) {
	s := newSlots(batch.Hash{}, 100)
	h := batch.Hash{1}
	x, err := s.add(h)
	require.NoError(t, err)
	s.hold = true
	s.drop(x)
	found, there := s.find(h)
	require.True(t, there, "an image may refer to it")
	require.Equal(t, x, found)
	y, err := s.add(batch.Hash{5})
	require.NoError(t, err)
	require.NotEqual(t, x, y)
	require.False(t, s.only(y))
}

func TestRecentPagesMakeRoomForOthers(t *testing.T) {
	r, page := recent{}, make([]byte, pager.PageSize)
	for i := range recentPages + 1000 {
		page[0], page[1] = byte(i), byte(i>>8)
		r.put(batch.Hash{page[0], page[1]}, page, nil)
	}
	require.Len(t, r, recentPages)
	last := batch.Hash{page[0], page[1]}
	content := r.take(last)
	require.Equal(t, page, content)
	require.Nil(t, r.take(last))
	r.put(batch.Hash{1, 2, 3}, make([]byte, pager.PageSize), content)
	require.Equal(t, make([]byte, pager.PageSize), content, "its room is used again")
	require.Len(t, r, recentPages)
}
