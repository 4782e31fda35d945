package memsync

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

func TestSamplesAreEvenlySpread(t *testing.T) {
	runs := []pager.Run{{Start: 0, Pages: 3}, {Start: 1 << 20, Pages: 1}, {Start: 2 << 20, Pages: 10}}
	require.Len(t, sample(runs, 100), 14)
	require.Empty(t, sample(nil, 100))
	some := sample(runs, 5) // every third page
	require.Equal(t, []pager.Run{
		{Start: 0, Pages: 1}, {Start: 1 << 20, Pages: 1},
		{Start: 2<<20 + 2*pager.PageSize, Pages: 1}, {Start: 2<<20 + 5*pager.PageSize, Pages: 1}, {Start: 2<<20 + 8*pager.PageSize, Pages: 1},
	}, some)
	for n := 1; n < 40; n++ {
		got := len(sample(runs, n))
		require.LessOrEqual(t, got, n)
		require.GreaterOrEqual(t, got, min(n, 14)/2)
	}
}

func TestExtrapolate(t *testing.T) {
	present, written := extrapolate([]uint64{1, 3, 0, 0}, []uint64{1, 5, 7, 0}, 400)
	require.Equal(t, 300, present, "one in four is zero")
	require.Equal(t, 200, written)
	present, written = extrapolate(nil, nil, 0)
	require.Zero(t, present+written)
}
