package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/test/bench/cutover"
)

func TestCutoverIsShown(t *testing.T) {
	r := cutover.Result{
		Series:     cutover.Series{Moves: 50, Sent: 1e6, ClientGap: cutover.Spread{P50: 120, P99: 180, Max: 190}, Downtime: cutover.Median{P50: 110}},
		NoHold:     &cutover.Series{Moves: 50, Lost: 777, ClientGap: cutover.Spread{P50: 250, P99: 460, Max: 900}},
		Unattended: &cutover.Unattended{MS: 60000, Sent: 300000},
		TCP:        200,
	}
	var out bytes.Buffer
	require.NoError(t, showCutover(&out, r))
	for _, want := range []string{"moved | packets dropped", "0 | 777", "120 ms, 99 % up to 180 ms, at most 190 ms | 250 ms", "60.0 s: 300000 datagrams sent, 0 lost"} {
		require.Contains(t, out.String(), want)
	}
	out.Reset()
	s := &cutoverScreen{ui.Screen{Out: &out}}
	s.Moved(3, cutover.Move{From: "ams", To: "fra", DowntimeMS: 100, TotalMS: 1500, ClientGapMS: 130, Held: 500, ConvergedMS: 31, Stalls: 2, LatestMS: 40})
	s.Moved(4, cutover.Move{From: "fra", To: "ams", Undone: true})
	require.Contains(t, out.String(), "  3  ams -> fra in 1.5 s: downtime 100 ms, a client waited 130 ms, 500 datagrams buffered, routes converged in 31 ms, 2 connections STALLED for up to 40 ms\n")
	require.Contains(t, out.String(), "  4  fra -> ams, rolled back in")
}

func TestCutoverShowsTheDirectPathBesideTheOther(t *testing.T) {
	r := cutover.Result{Via: cutover.ViaBGP, Series: cutover.Series{Lost: 3, Detour: &cutover.Highest{P50: 30, Max: 40}, Direct: &cutover.Series{Lost: 5}}}
	var out bytes.Buffer
	require.NoError(t, showCutover(&out, r))
	require.Contains(t, out.String(), "moved, via bgp | moved, direct")
	require.Contains(t, out.String(), "3 | 5")
	require.Contains(t, out.String(), "in 30 ms, at most 40 ms | -")
}

func TestBenchCutoverRefusesWrongFlags(t *testing.T) {
	for _, args := range [][]string{{"--moves", "-1"}, {"--tcp", "-1"}, {"--udp-pps", "5"}, {"--unattended", "-1s"}, {"--wan", "fast"}, {"--backend", "geneve"}, {"--via", "tunnel"}, {"--via", "bgp", "--wan", "1gbit/0ms"}} {
		var out, errs bytes.Buffer
		c := &cli{in: strings.NewReader(""), out: &out, err: &errs}
		require.Equal(t, exitUsage, c.run(t.Context(), append([]string{"bench", "cutover"}, args...)), "%v: %s", args, errs.String())
		require.Empty(t, out.String())
	}
}
