package task

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// passes runs a loop for a minute of fake time, and returns the seconds at which its passes began.
func passes(t *testing.T, l Loop, pass func(second int) (time.Duration, error)) (at []int) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute-time.Millisecond)
	defer cancel()
	start := time.Now()
	l.RunTimed(ctx, func(context.Context) (time.Duration, error) {
		at = append(at, int(time.Since(start).Seconds()))
		return pass(at[len(at)-1])
	})
	return at
}

func TestLoopBacksOffAndLogsAnErrorOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := 0
		at := passes(t, Loop{Failed: LogOnce(func(string, ...any) { logged++ }, "failed")}, func(second int) (time.Duration, error) {
			if second < 30 || second == 45 {
				return 0, errors.New("busy")
			}
			return 0, nil
		})
		require.Equal(t, []int{0, 1, 3, 7, 15, 25, 35, 45, 46, 56}, at)
		require.Equal(t, 2, logged, "once for each outage")
	})
}

func TestLoopWakesOnSignalsButRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Signal
		joined := make(chan struct{})
		for _, second := range []time.Duration{10, 11, 12} {
			time.AfterFunc(second*time.Second, s.Notify)
		}
		time.AfterFunc(30*time.Second, func() { close(joined) })
		l := Loop{Wake: On(s.Watch(t.Context()), joined, nil), Every: time.Hour, Rest: 5 * time.Second}
		at := passes(t, l, func(second int) (time.Duration, error) {
			if second == 30 {
				return 7 * time.Second, nil
			}
			return 0, nil
		})
		require.Equal(t, []int{0, 10, 15, 30, 37}, at)
	})
}

func TestIdleLoopsWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Sleep(t.Context(), 123*time.Millisecond)
		var offsets []int
		passes(t, Loop{Every: 25 * time.Second}, func(int) (time.Duration, error) {
			offsets = append(offsets, time.Now().Nanosecond()/1e6)
			Sleep(t.Context(), 7*time.Millisecond)
			return 0, nil
		})
		require.Equal(t, []int{123, 0, 0}, offsets)
	})
}

func TestPollKeepsTheErrorThatSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.EqualError(t, Poll(ctx, time.Second, func(ctx context.Context) error {
			return cmp.Or(Pause(ctx, 3*time.Second), errors.New("refused"))
		}), "refused")
	})
}
