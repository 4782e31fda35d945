package memory

import (
	"testing"

	"github.com/stretchr/testify/require"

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
		{"the first", []uint64{entryPresent | 7, entryPresent | 8, 0, entryPresent | 10, entrySwapped | 11}, []span{{0, 2 * page}, {3 * page, 5 * page}}},
		{"the same", []uint64{entryPresent | 7, entryPresent | 8, 0, entryPresent | 10, entrySwapped | 11}, nil},
		{"one written, one new", []uint64{entryPresent | 7, entryPresent | entrySoftDirty | 8, entryPresent | 9, entryPresent | 10, entrySwapped | 11}, []span{{page, 3 * page}}},
		{"moved", []uint64{entryPresent | 107, entryPresent | 8, entryPresent | 10, entryPresent | 9, entrySwapped | 11}, []span{{0, page}, {2 * page, 4 * page}}},
		{"the huge zero page in the frame of one that was freed", []uint64{entryPresent | entryFile | 107, entryPresent | 8, 0, 0, 0}, []span{{0, page}}},
		{"back from swap space", []uint64{0, 0, 0, 0, entryPresent | 11}, []span{{4 * page, 5 * page}}},
	} {
		require.NoError(t, tracker.begin(true))
		var v view
		of := mapping{span: span{0, uint64(len(round.entries)) * page}, anonymous: true}
		require.NoError(t, tracker.pages(nil, pagemapOf(t, round.entries...), of, v.see))
		require.Equal(t, round.unknown, v.unknown, round.name)
	}
}
