//go:build root

package bench

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/bench/idle"
	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

// withAndWithoutNAT makes two meshes of three servers and the plain nodes sin and syd. In the first, those two are hidden, and have no
// direct path.
func withAndWithoutNAT(b *testing.B, link wan.Conditions) (labs [2]*lab.Lab) {
	binary := build(b)
	for i, hosts := range []map[string]lab.Host{{"sin": {NAT: lab.Home}, "syd": {NAT: lab.CGNAT}}, nil} {
		o := lab.Options{Name: testlab.Name(fmt.Sprint("nat", i)), Executable: binary, Sites: 5, Overlay: state.WireGuard, Conditions: link, Hosts: hosts}
		l, err := lab.Up(b.Context(), o, func(string) {})
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, l.Down(context.Background())) })
		labs[i] = l
	}
	return labs
}

// BenchmarkRelayedMove moves a Redis between the plain nodes of two meshes, in turns. In the first, a server relays between them. The
// second has no NAT, and a link between them with the same round trip. The client is on a server.
func BenchmarkRelayedMove(b *testing.B) {
	ctx := b.Context()
	image, err := workload.Image(ctx, func(string) {}, "redis-server")
	require.NoError(b, err)
	leg := wan.Conditions{Rate: 100e6, Delay: 12500 * time.Microsecond, Queue: 100e6 / 8 / 20}
	labs := withAndWithoutNAT(b, leg)
	require.NoError(b, labs[1].WAN().Set(ctx, "sin", "syd", wan.Change{Delay: new(2 * leg.Delay)}))
	var pods [2]*ourMove
	for i, l := range labs {
		pods[i] = deployOurs(ctx, b, l, image, "ams")
		for _, pods[i].to = range []string{"sin", "syd"} { // the first moves also copy the image
			pods[i].move(ctx, b)
		}
	}
	var gaps, totals [2][]float64
	for round := 0; b.Loop(); round++ {
		first := round / 2 % 2 // each mesh goes first in both directions
		for _, i := range []int{first, 1 - first} {
			pods[i].counter.Longest()
			start := time.Now()
			pods[i].move(ctx, b)
			totals[i] = append(totals[i], time.Since(start).Seconds()*1000)
			gaps[i] = append(gaps[i], pods[i].counter.Longest().Seconds()*1000)
		}
	}
	b.ReportMetric(median(b, "client gap in ms, relayed", gaps[0])/median(b, "client gap in ms, direct", gaps[1]), "gap-relayed/direct")
	b.ReportMetric(median(b, "total in ms, relayed", totals[0])/median(b, "total in ms, direct", totals[1]), "total-relayed/direct")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkIdleBehindNAT compares the bytes of two plain nodes behind NAT with those of the same nodes in a mesh without NAT.
func BenchmarkIdleBehindNAT(b *testing.B) {
	const period = 4 * time.Minute // WireGuard shakes hands every two
	labs := withAndWithoutNAT(b, wan.Conditions{Delay: 10 * time.Millisecond})
	require.NoError(b, task.Pause(b.Context(), idle.Settle))
	for b.Loop() {
		var bytes [2]float64
		var both errgroup.Group
		for i, l := range labs {
			both.Go(func() error {
				used, err := idle.Measure(b.Context(), l, period)
				b.Logf("%s: %v", l.Name(), used)
				bytes[i] = (used["sin"].WANBytesPerSecond + used["syd"].WANBytesPerSecond) / 2
				return err
			})
		}
		require.NoError(b, both.Wait())
		b.ReportMetric(bytes[0], "hidden-B/s")
		b.ReportMetric(bytes[1], "ordinary-B/s")
		b.ReportMetric(bytes[0]-bytes[1], "added-B/s")
	}
	b.ReportMetric(0, "ns/op")
}
