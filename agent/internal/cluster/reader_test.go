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
		c.wait(t.Context())
		require.Equal(t, CatchUpTimeout, time.Since(start), "without a majority the wait times out")

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		start = time.Now()
		c.wait(ctx)
		require.Equal(t, time.Second, time.Since(start), "the request was canceled")

		time.AfterFunc(time.Second, c.SetCaughtUp)
		start = time.Now()
		c.wait(t.Context())
		require.Equal(t, time.Second, time.Since(start))
		c.SetCaughtUp()
		c.wait(t.Context())
		require.Equal(t, time.Second, time.Since(start), "no wait after catching up")
	})
}
