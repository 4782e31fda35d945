package fill

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAPodGoesFirstOnlyWhileItWorksOffItsBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b backlog
		require.False(t, b.pressing(false), "it has asked for nothing")
		b.faulted = time.Now()
		require.True(t, b.pressing(false))
		require.False(t, b.pressing(true), "a pager that has taken another's place")
		b.begun = time.Now()
		require.True(t, b.pressing(true))
		time.Sleep(lull)
		require.False(t, b.pressing(true))
		time.Sleep(WorkOff)
		b.faulted = time.Now()
		require.False(t, b.pressing(true), "or one that always asks would never have all")
	})
}

func TestNeighboursComeWithTheSecondFault(t *testing.T) {
	const at = 1 << 40
	var b backlog
	require.False(t, b.again(at))
	require.False(t, b.again(at+around))
	require.True(t, b.again(at+around-1))
}
