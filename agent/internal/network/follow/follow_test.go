package follow_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

func TestLoopAppliesChangesRepairsAndRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			applied          atomic.Int64
			removed, failing atomic.Bool
			log              bytes.Buffer
		)
		mesh := &agenttest.Instant{Machine: state.New()}
		loop := &follow.Loop[netip.Prefix]{
			Name: "routes", State: mesh, Plan: state.View.PodCIDR, Log: slog.New(slog.NewTextHandler(&log, nil)),
			Intact: func(netip.Prefix) bool { return !removed.Swap(false) },
			Apply: func(context.Context, netip.Prefix) error {
				if failing.Load() {
					return errors.New("busy")
				}
				applied.Add(1)
				return nil
			},
		}
		go loop.Run(t.Context())
		after := func(d time.Duration) int64 {
			<-time.After(d)
			synctest.Wait()
			return applied.Swap(0)
		}
		require.EqualValues(t, 1, after(time.Minute), "an intact plan is applied once")

		_, err := mesh.Propose(t.Context(), state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
		require.NoError(t, err)
		require.EqualValues(t, 1, after(0), "a new plan is applied at once")

		removed.Store(true)
		require.EqualValues(t, 1, after(task.Interval), "a removed plan is restored")

		removed.Store(true)
		failing.Store(true)
		require.Zero(t, after(time.Minute))
		require.Error(t, loop.Sync(t.Context()), "a failed plan does not count as applied")
		require.Equal(t, "this node could not set up routes: busy", loop.Problem())
		failing.Store(false)
		require.EqualValues(t, 1, after(task.Interval))
		require.Empty(t, loop.Problem())
		require.Equal(t, 1, strings.Count(log.String(), "could not set up routes"))
	})
}
