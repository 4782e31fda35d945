//go:build root

package bench

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drilllab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// BenchmarkGroup compares the longest client gap in a group of five Redis pods with that of a sixth, which moves alone.
func BenchmarkGroup(b *testing.B) {
	ctx, quiet := b.Context(), func(string) {}
	image, err := workload.Image(ctx, quiet, "redis-server")
	require.NoError(b, err)
	mesh, err := drilllab.Up(ctx, drilllab.Options{Sites: 3, Executable: build(b)})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, mesh.Down(context.Background())) })
	clients := map[string][]*workload.Counter{}
	for i, size := range []string{"one", "five", "five", "five", "five", "five"} {
		manifest := bytes.Replace(workload.Redis, []byte("name: redis"), fmt.Appendf(nil, "name: redis-%d\n  labels: {size: %s}", i, size), 1)
		subject, err := drilllab.NewSubject(manifest, map[string]string{"redis": image})
		require.NoError(b, err)
		if i == 0 {
			require.NoError(b, mesh.LoadImages(ctx, subject, quiet))
		}
		pod, err := mesh.Run(ctx, subject, "fra")
		require.NoError(b, err)
		client, err := drilllab.Count(ctx, mesh.Dialer(lab.ClientSite), pod)
		require.NoError(b, err)
		clients[size] = append(clients[size], client)
	}
	longest := func(size string) (gap time.Duration) {
		for _, c := range clients[size] {
			require.NoError(b, c.Await(ctx, 5))
			gap = max(gap, c.Longest())
		}
		return gap
	}
	gaps := map[string][]float64{}
	for round := 0; b.Loop(); round++ {
		for size := range clients {
			longest(size)
			out, err := mesh.Exec(ctx, "ams", "drover", "migrate", "-l", "size="+size, "--to", []string{"nyc", "fra"}[round%2]).CombinedOutput()
			require.NoError(b, err, "%s", out)
			gaps[size] = append(gaps[size], longest(size).Seconds()*1000)
		}
	}
	b.ReportMetric(median(b, "client gap in ms, five", gaps["five"])/median(b, "client gap in ms, one", gaps["one"]), "gap-five/one")
	b.ReportMetric(0, "ns/op")
	for _, c := range append(clients["one"], clients["five"]...) {
		count, err := c.Stop(ctx)
		require.NoError(b, err)
		require.Equal(b, workload.Count{Connections: 1, Acknowledged: count.Acknowledged}, count)
	}
}
