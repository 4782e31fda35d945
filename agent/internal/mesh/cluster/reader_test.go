package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReaderWaitsForCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewReader(nil)
		start := time.Now()
		waited := c.Wait(t.Context())
		require.Equal(t, CatchUpTimeout, time.Since(start), "without a majority the wait times out")
		c.Wait(waited)
		require.Equal(t, CatchUpTimeout, time.Since(start), "a request waits only once")

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		start = time.Now()
		c.Wait(ctx)
		require.Equal(t, time.Second, time.Since(start), "the request was canceled")

		time.AfterFunc(time.Second, c.SetCaughtUp)
		start = time.Now()
		c.Wait(t.Context())
		require.Equal(t, time.Second, time.Since(start))
		c.SetCaughtUp()
		c.Wait(t.Context())
		require.Equal(t, time.Second, time.Since(start), "no wait after catching up")
	})
}
