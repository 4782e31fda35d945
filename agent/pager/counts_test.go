package pager

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCountsGoBeyondAByte(t *testing.T) {
	const most = 1000
	var c Counts
	c.Grow(2)
	for n := range most {
		require.Equal(t, n, c.Of(1))
		c.Add(1)
	}
	c.Grow(3)
	for n := most; n > 0; n-- {
		require.Equal(t, n, c.Of(1))
		require.Equal(t, n == 1, c.Drop(1))
	}
	require.Equal(t, []int{0, 0, 0}, []int{c.Of(0), c.Of(1), c.Of(2)})
	require.Empty(t, c.more)
}
