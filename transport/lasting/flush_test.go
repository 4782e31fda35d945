package lasting

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// unread returns a stream with n bytes in flight.
func unread(t *testing.T, n int) (*link, *Sender) {
	l := newLink(n, time.Minute)
	s, err := Open(t.Context(), l.dial, retryAMinute, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = s.Close(), l.receiver.Close() })
	_, err = s.Write(make([]byte, n))
	require.NoError(t, err)
	synctest.Wait()
	return l, s
}

func TestFlushWaitsForTheLastByteThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := unread(t, 2*ackAfter+1)
		l.cut()
		time.AfterFunc(10*time.Second, l.up)
		go func() { _, _ = io.Copy(io.Discard, l.receiver) }()
		require.NoError(t, s.Flush(t.Context(), time.Second))
		require.Zero(t, s.Untaken())
	})
}

func TestFlushGivesUpOnlyOnTheTail(t *testing.T) {
	for n, want := range map[int]error{ackAfter - 1: nil, ackAfter: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			_, s := unread(t, n)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.ErrorIs(t, s.Flush(ctx, time.Second), want)
		})
	}
}
