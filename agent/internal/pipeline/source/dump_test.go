package source

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

func TestBarrierActsOnceAfterAllArrive(t *testing.T) {
	for range 50 {
		var acts, arrived atomic.Int32
		r := newBarrier(5, func() error {
			require.EqualValues(t, 4, arrived.Load())
			acts.Add(1)
			return nil
		})
		var g errgroup.Group
		for i := range 5 {
			g.Go(func() error {
				if i < 4 {
					arrived.Add(1)
					return r.arrive(t.Context())
				}
				for arrived.Load() < 4 {
					runtime.Gosched()
				}
				return r.arrive(t.Context())
			})
		}
		require.NoError(t, g.Wait())
		require.EqualValues(t, 1, acts.Load())
	}
}

func TestBarrierReportsCancelAndFailure(t *testing.T) {
	r := newBarrier(2, func() error { return errors.New("must not run") })
	ctx, cancel := context.WithCancelCause(t.Context())
	broken := errors.New("another container's dump failed")
	cancel(broken)
	require.ErrorIs(t, r.arrive(ctx), broken)

	r = newBarrier(2, func() error { return broken })
	var g errgroup.Group
	for range 2 {
		g.Go(func() error {
			if err := r.arrive(t.Context()); !errors.Is(err, broken) {
				return errors.New("a waiter did not get the error")
			}
			return nil
		})
	}
	require.NoError(t, g.Wait())
}
