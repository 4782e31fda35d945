package paging

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// The kernel pads a frozen pod's huge pages with zeros. Any other page that was not sent is missing.
func TestMissingIgnoresHugePagePadding(t *testing.T) {
	const page = pager.PageSize
	huge := pagetable.HugePageSize() / page
	space, hasher := pager.Space{Container: "web", Pid: 1}, batch.NewHasher(1)
	var stream bytes.Buffer
	var sum batch.Sum
	e, err := batch.NewEncoder(&stream, batch.EncoderOptions{Seed: 1})
	require.NoError(t, err)
	content := bytes.Repeat([]byte{1}, page)
	for i, number := range []uint64{huge, huge + 1, 2*huge + 7} {
		require.NoError(t, e.Pages(pager.Run{Space: space, Start: number * page, Pages: 1}, pager.Slot(i+1), content))
		sum.Add(hasher, hasher.Space(space), number*page, hasher.Page(content))
	}
	require.NoError(t, e.Sum(sum))
	require.NoError(t, e.Flush())
	dir := filepath.Join(t.TempDir(), "store")
	filled, err := store.Create(dir, 0)
	require.NoError(t, err)
	defer filled.Close()
	require.NoError(t, filled.Receive(t.Context(), &stream))
	require.NoError(t, filled.Seal(sum))
	s, err := store.Open(dir)
	require.NoError(t, err)
	defer s.Close()

	lazy := func(from, pages uint64) criu.Extent {
		return criu.Extent{Address: from * page, Pages: pages, Lazy: true}
	}
	stack := criu.Extent{Address: (huge + 9) * page, Pages: 1}
	for name, c := range map[string]struct {
		found []criu.Extent
		page  uint64 // 0: none is missing
	}{
		"all sent":                {[]criu.Extent{lazy(huge, 2)}, 0},
		"one more":                {[]criu.Extent{lazy(huge, 3)}, huge + 2},
		"all but one":             {[]criu.Extent{lazy(huge, huge-1)}, huge + 2},
		"a huge page":             {[]criu.Extent{lazy(huge, huge)}, 0},
		"two":                     {[]criu.Extent{lazy(huge, 2*huge)}, 0},
		"and a third without any": {[]criu.Extent{lazy(huge, 3*huge)}, 3 * huge},
		"with a stack":            {[]criu.Extent{lazy(huge, 9), stack, lazy(huge+10, huge-10)}, 0},
		"with a gap":              {[]criu.Extent{lazy(huge, 9), lazy(huge+10, huge-10)}, huge + 2},
		"only in the images":      {[]criu.Extent{stack}, 0},
	} {
		missed, absent := missing(s, space, c.found)
		require.Equal(t, c.page > 0, absent, name)
		require.Equal(t, c.page*page, missed, name)
	}
}
