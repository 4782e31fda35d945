//go:build root

package bench

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

const (
	collectorAddress = "127.0.0.1:4318" // in each site
	idleSeconds      = 15
)

// BenchmarkObservability compares a mesh that is scraped, traced and followed with one that is not: the client gap of
// alternating moves, and the memory of the idle agents before and after them.
func BenchmarkObservability(b *testing.B) {
	ctx, binary, quiet := b.Context(), build(b), func(string) {}
	image, err := workload.Image(ctx, quiet, "redis-server")
	require.NoError(b, err)
	up := func(o lab.Options) *lab.Lab {
		o.Sites, o.Executable, o.Conditions = 2, binary, wan.Conditions{Rate: 500e6, Delay: 5 * time.Millisecond}
		o.AgentEnv = append(o.AgentEnv, "GODEBUG=disablethp=1") // as make build sets it
		l, err := lab.Up(ctx, o, quiet)
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, l.Down(context.Background())) })
		return l
	}
	on := up(lab.Options{Name: testlab.Name("on"), AgentEnv: []string{"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + collectorAddress}})
	off := up(lab.Options{Name: testlab.Name("off"), NoMetrics: true})
	var metrics, traces, events byteCount
	for _, site := range on.Sites() {
		scrape(b, on, site.Name, &metrics)
		collect(b, on, site.Name, &traces)
	}
	follower := on.Exec(ctx, "ams", binary, "events", "-f")
	follower.Stdout, follower.WaitDelay = &events, time.Second
	require.NoError(b, follower.Start())
	b.Cleanup(func() { _ = follower.Wait() }) // the end of ctx kills it
	fresh := idleGrowth(b, on, off)

	pods := []*ourMove{deployOurs(ctx, b, on, image, lab.ClientSite), deployOurs(ctx, b, off, image, lab.ClientSite)}
	for _, pod := range pods {
		pod.move(ctx, b) // the first move also copies the image
	}
	events.Store(0)
	var gaps [2][]float64
	for round := 0; b.Loop(); round++ {
		first := round / 2 % 2 // each mesh goes first in both directions
		for _, i := range []int{first, 1 - first} {
			pods[i].counter.Longest()
			pods[i].move(ctx, b)
			gaps[i] = append(gaps[i], pods[i].counter.Longest().Seconds()*1000)
		}
	}
	b.ReportMetric(median(b, "client gap in ms, on", gaps[0])/median(b, "client gap in ms, off", gaps[1]), "gap-on/off")
	b.ReportMetric(fresh, "more-MiB-before")
	b.ReportMetric(idleGrowth(b, on, off), "more-MiB-after")
	b.ReportMetric(0, "ns/op")
	require.Positive(b, metrics.Load(), "bytes of metrics")
	require.Positive(b, traces.Load(), "bytes of traces")
	require.Positive(b, events.Load(), "bytes of events")
}

// byteCount counts what is written to it.
type byteCount struct{ atomic.Int64 }

func (c *byteCount) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// scrape copies a site's metrics to w each second.
func scrape(b *testing.B, l *lab.Lab, site string, w io.Writer) {
	client := &http.Client{Transport: &http.Transport{DialContext: l.Dialer(site)}, Timeout: time.Minute}
	var scraping sync.WaitGroup
	b.Cleanup(func() { scraping.Wait(); client.CloseIdleConnections() })
	scraping.Go(func() {
		for tick := time.Tick(time.Second); b.Context().Err() == nil; <-tick {
			resp, err := client.Get("http://" + lab.MetricsAddress + "/metrics")
			if !assert.NoError(b, err) {
				return
			}
			_, err = io.Copy(w, resp.Body)
			assert.NoError(b, err)
			assert.NoError(b, resp.Body.Close())
			assert.Equal(b, http.StatusOK, resp.StatusCode)
		}
	})
}

// collect copies a site's OTLP requests to w.
func collect(b *testing.B, l *lab.Lab, site string, w io.Writer) {
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(w, r.Body)
	})}
	b.Cleanup(func() { require.NoError(b, server.Close()) })
	require.NoError(b, l.InNetwork(site, func() error {
		listener, err := net.Listen("tcp", collectorAddress)
		if err == nil {
			go server.Serve(listener)
		}
		return err
	}))
}

// idleGrowth samples both meshes each second, and returns how many more MiB an agent of the first has resident.
func idleGrowth(b *testing.B, on, off *lab.Lab) float64 {
	var ons, offs []float64
	tick := time.Tick(time.Second)
	for range idleSeconds {
		<-tick
		ons, offs = append(ons, resident(b, on)), append(offs, resident(b, off))
	}
	return median(b, "resident MiB, on", ons) - median(b, "resident MiB, off", offs)
}

// resident returns the mean resident memory of a lab's agents, in MiB.
func resident(b *testing.B, l *lab.Lab) (mib float64) {
	for _, site := range l.Sites() {
		pid, err := l.AgentPID(b.Context(), site.Name)
		require.NoError(b, err)
		proc, err := procfs.NewProc(pid)
		require.NoError(b, err)
		status, err := proc.NewStatus()
		require.NoError(b, err)
		mib += float64(status.VmRSS) / (1 << 20)
	}
	return mib / float64(len(l.Sites()))
}

// median also logs the spread of the values.
func median(b *testing.B, what string, values []float64) float64 {
	v, last := slices.Sorted(slices.Values(values)), len(values)-1
	middle := (v[last/2] + v[last-last/2]) / 2
	b.Logf("%s: median %.1f, quartiles %.1f to %.1f, range %.1f to %.1f", what, middle, v[last/4], v[last-last/4], v[0], v[last])
	return middle
}
