package route

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const neighbourStats = `entries  allocs   forced_gc_runs unresolved_discards table_fulls
00000002 00000007 00000000       0000000a            00000001
00000002 00000002 00000003       00000100            00000000
`

func TestDiscardsOfAllCPUsAreAdded(t *testing.T) {
	require.EqualValues(t, 266, sumDiscards(neighbourStats))
	require.Zero(t, sumDiscards(""))
}

func FuzzSumDiscards(f *testing.F) {
	f.Add(neighbourStats)
	f.Fuzz(func(t *testing.T, table string) {
		require.Equal(t, sumDiscards(table), sumDiscards(table+"\n"))
	})
}

func TestOverlappingHoldsCountEachDiscardOnce(t *testing.T) {
	var c holdCounter
	c.add(1000, 5, 25)
	c.add(1000, 10, 30)
	c.add(3, 30, 0) // too few packets to have filled the queue
	require.Equal(t, HoldCounts{Delivered: 2003, Overflowed: 25}, c.HoldCounts)
}
