//go:build root

package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// BenchmarkSiteDrain drains 30 Redis pods with 2 MiB of random data each over 100 Mbit/s and 20 ms. Both sites have the image. The
// goal is 1.5 times the time that the sent bytes need on the link, plus 10 s. The extra metrics are of the last drain.
func BenchmarkSiteDrain(b *testing.B) {
	const pods, data, rate = 30, 2 << 20, 100e6
	ctx, quiet := b.Context(), func(string) {}
	image, err := workload.Image(ctx, quiet, "redis-server")
	require.NoError(b, err)
	archive, err := os.ReadFile(image)
	require.NoError(b, err)
	l, err := lab.Up(ctx, lab.Options{
		Name: testlab.Name("drain"), Executable: build(b), Conditions: wan.Conditions{Rate: rate, Delay: 10 * time.Millisecond},
	}, quiet)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, l.Down(context.Background())) })
	socket, err := l.Socket("fra")
	require.NoError(b, err)
	client := api.NewClient(socket)
	b.Cleanup(client.Close)
	for _, node := range []string{"ams", "fra"} {
		_, err = client.LoadImage(ctx, api.LoadImage{Name: "redis", Node: node}, bytes.NewReader(archive))
		require.NoError(b, err)
	}
	var counters []*workload.Counter
	for i := range pods {
		manifest := bytes.Replace(workload.Redis, []byte("name: redis"), fmt.Appendf(nil, "name: redis-%d", i), 1)
		pod, err := client.RunPod(ctx, bytes.Replace(manifest, []byte("512Mi"), []byte("64Mi"), 1), "ams")
		require.NoError(b, err)
		counter, err := workload.NewCounter(ctx, l.Dialer(lab.ClientSite), pod.Address+":6379")
		require.NoError(b, err)
		require.NoError(b, counter.Fill(ctx, data))
		counters = append(counters, counter)
	}

	var drained api.DrainReport
	var progress keptForecast
	var sent float64
	for from, to := "ams", "fra"; b.Loop(); from, to = to, from {
		_, err = client.CordonNode(ctx, to, false)
		require.NoError(b, err)
		before := bytesOnLink(b, l, from, to)
		drained, err = client.DrainSite(ctx, from, api.DrainOptions{To: to}, &progress)
		require.NoError(b, err, "%+v", drained)
		sent = bytesOnLink(b, l, from, to) - before
	}
	require.Len(b, drained.Pods, pods)
	var downtimes []float64
	var reported int64
	for _, p := range drained.Pods {
		downtimes = append(downtimes, p.Report.DowntimeMS)
		reported += p.Report.BytesSent
	}
	slices.Sort(downtimes)
	b.ReportMetric(sent/1e6, "sent-MB")
	b.ReportMetric(float64(reported)/1e6, "reported-MB")
	b.ReportMetric(1.5*8*sent/rate+10, "goal-s")
	b.ReportMetric(progress.forecast.GetTotalMs()/1000, "forecast-s")
	b.ReportMetric(downtimes[pods/2], "median-downtime-ms")
	for _, counter := range counters {
		counter.Start()
		require.NoError(b, counter.Await(ctx, 1), "the connection from before the drain")
		_, err := counter.Stop(ctx)
		require.NoError(b, err)
	}
}

// bytesOnLink asks the emulated WAN.
func bytesOnLink(b *testing.B, l *lab.Lab, from, to string) float64 {
	links, err := l.WAN().Links(b.Context())
	require.NoError(b, err)
	i := slices.IndexFunc(links, func(link wan.LinkStatus) bool { return link.From == from && link.To == to })
	return float64(links[i].Counters.Sent.Bytes)
}

// keptForecast discards the rest of a drain's progress.
type keptForecast struct{ forecast *droverv1.DrainForecast }

func (k *keptForecast) Forecast(f *droverv1.DrainForecast) { k.forecast = f }
func (*keptForecast) Planned([]string)                     {}
func (*keptForecast) Started(api.Move)                     {}
func (*keptForecast) Event(string, api.Event)              {}
func (*keptForecast) Ended(api.DrainedPod)                 {}
