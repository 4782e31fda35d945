//go:build root && observability

package browser

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drill/report"
)

func TestDrillReport(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(1_790_000_000_000 + int64(ms)) }
	probe := &report.Probe{Failures: 1}
	slow := map[int]int{2000: 5000, 7100: 900, 13000: 140}
	for ms := 0; ms < 18000; ms += 100 + slow[ms] {
		latency := time.Duration(1000*slow[ms]+900+ms*37%701) * time.Microsecond
		probe.Samples = append(probe.Samples, report.Sample{Started: at(ms), Latency: latency, Failed: ms == 2000})
		probe.Attempts++
	}
	r := report.Report{
		Name: "link-cut", Description: "Cut the link in the middle of a move.", Pod: "web", Seed: 41, Started: at(0),
		Steps: []report.Step{
			{Kind: "move", Detail: "web from ams to fra", Started: at(1000), Ended: at(8000), Error: `<img id="injected">`},
			{Kind: "move", Detail: "web from ams to lon", Started: at(11500), Ended: at(14000), PauseMS: 131, Migration: "7f3a"},
		},
		Faults: []report.Fault{
			{Kind: "partition", Node: "ams", Peers: []string{"fra"}, At: "source.freeze", Hit: true, Healed: true,
				Started: at(2000), Ended: at(7500), Detail: "dropped 212 packets"},
			{Kind: "kill", Process: "agent", Node: "fra", Hit: true, Healed: true, Started: at(12000), Ended: at(12000)},
		},
		Checks: []report.Check{
			{Name: "settled", Passed: true, Detail: "web is Running on lon"},
			{Name: "home", Detail: "the longest pause was 6.0 s, but maxPause is 2s", Probe: probe},
		},
	}
	r.Conclude(at(18000))
	var page bytes.Buffer
	require.NoError(t, r.WriteHTML(&page))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(page.Bytes()) }))
	t.Cleanup(server.Close)

	b := NewTab(t)
	b.Open(server.URL)
	b.AwaitText("h1", "Drill link-cut failed")
	require.InDelta(t, Eval[float64](b, "document.querySelector('svg.fault rect').getBoundingClientRect().x"),
		Eval[float64](b, "document.querySelector('path.bad').getBoundingClientRect().x"), 4, "the failure lines up with its fault")
	inspect(t, b, "drill-report")
	require.Empty(t, b.FailedRequests())
}
