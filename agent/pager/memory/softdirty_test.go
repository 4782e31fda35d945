package memory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// A clean page at a new physical location got there in a way that the kernel doesn't record.
func TestCleanPagesInOtherPlacesMayBeOthers(t *testing.T) {
	const page = pager.PageSize
	tracker := &softDirty{entries: &entryWalker{entries: make([]uint64, 3)}}
	for _, round := range []struct {
		name    string
		entries []uint64
		unknown []span
	}{
		{"the first", []uint64{pagetable.Present | 7, pagetable.Present | 8, 0, pagetable.Present | 10, pagetable.Swapped | 11}, []span{{0, 2 * page}, {3 * page, 5 * page}}},
		{"the same", []uint64{pagetable.Present | 7, pagetable.Present | 8, 0, pagetable.Present | 10, pagetable.Swapped | 11}, nil},
		{"one written, one new", []uint64{pagetable.Present | 7, pagetable.Present | pagetable.SoftDirty | 8, pagetable.Present | 9, pagetable.Present | 10, pagetable.Swapped | 11}, []span{{page, 3 * page}}},
		{"moved", []uint64{pagetable.Present | 107, pagetable.Present | 8, pagetable.Present | 10, pagetable.Present | 9, pagetable.Swapped | 11}, []span{{0, page}, {2 * page, 4 * page}}},
		{"the huge zero page in the frame of one that was freed", []uint64{pagetable.Present | pagetable.File | 107, pagetable.Present | 8, 0, 0, 0}, []span{{0, page}}},
		{"back from swap space", []uint64{0, 0, 0, 0, pagetable.Present | 11}, []span{{4 * page, 5 * page}}},
	} {
		require.NoError(t, tracker.begin(true))
		var v view
		of := mapping{span: span{0, uint64(len(round.entries)) * page}, anonymous: true}
		require.NoError(t, tracker.pages(nil, pagemapOf(t, round.entries...), of, v.see))
		require.Equal(t, round.unknown, v.unknown, round.name)
	}
}
