package quorum

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestALostHeartbeatToASatelliteCostsNoLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h heartbeats
		var sent atomic.Int64
		var cut atomic.Bool
		timing := wan()
		beat := func() error {
			sleep(timing.heartbeat / 5) // Raft's longest pause
			return h.send(timing.overlap(), 1, new(raft.AppendEntriesResponse), func(r *raft.AppendEntriesResponse) error {
				if r.Term = 1; sent.Add(1)%7 == 0 || cut.Load() {
					sleep(timing.rpc)
					return os.ErrDeadlineExceeded
				}
				sleep(610 * time.Millisecond)
				return nil
			})
		}
		for range 100 {
			start := time.Now()
			require.NoError(t, beat())
			require.Less(t, time.Since(start), timing.lease)
		}
		cut.Store(true)
		_, _ = beat(), beat() // responses that are on their way
		require.ErrorIs(t, beat(), os.ErrDeadlineExceeded)
		sleep(timing.rpc)
	})
}
