//go:build root

package doorbell

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/isolation"
)

func TestMain(m *testing.M) { isolation.Main(m, "doorbell", nil) }

func TestCatchUpWaitsForTheReportsOfEarlierPackets(t *testing.T) {
	var rung atomic.Int32
	tasks := task.NewGroup(t.Context())
	t.Cleanup(tasks.Wait)
	b := &Bell{Tasks: tasks, Missed: func() { t.Error("a report was missed") }, Ring: func(string, Packet, bool) {
		task.Sleep(t.Context(), 10*time.Millisecond) // a busy host
		rung.Add(1)
	}}
	require.NoError(t, b.CatchUp(t.Context()), "it watches nothing yet")
	here, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer here.Close()

	for round := range int32(5) {
		require.NoError(t, b.Watch("a", Pod{Device: "lo", Addrs: []netip.Addr{netip.MustParseAddr("127.0.0.1")}}))
		_, err = here.WriteTo([]byte("hello"), here.LocalAddr())
		require.NoError(t, err)
		_, err = here.Read(make([]byte, 10))
		require.NoError(t, err)
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), Rest) // so it must get its answer, and not give up
				defer cancel()
				assert.NoError(t, b.CatchUp(ctx))
				assert.Equal(t, 2*(round+1), rung.Load(), "it was sent and received")
			})
		}
		callers.Wait()
	}
	require.NoError(t, b.Forget("a"))
	require.Empty(t, b.waiting)
}
