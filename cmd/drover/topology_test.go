package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func TestTopology(t *testing.T) {
	var out strings.Builder
	require.NoError(t, writeTopology(&out, &droverv1.GetTopologyResponse{
		WindowMs: 120_000,
		Links: []*droverv1.NodeLink{
			{A: "ams", B: "fra", RttMs: 8, RateAb: 22 << 20}, {A: "ams", B: "nyc", RttMs: 81}, {A: "fra", B: "nyc", RttMs: 87, Estimated: true},
		},
		Traffic: []*droverv1.PodTraffic{
			{Pod: "redis", Node: "nyc", Peer: "web", PeerNode: "ams", RttMs: 81, CrossSite: true, BytesPerSecond: 30 << 10, PacketsPerSecond: 240},
			{Pod: "web", Node: "ams", PeerNode: "ams", BytesPerSecond: 10 << 10, PacketsPerSecond: 61.5},
		},
		Pods: []*droverv1.MeasuredPod{{Name: "redis", Node: "nyc", Now: amount(20, 90), Peak: amount(250, 96), StateBytes: 120 << 20}},
	}, true))
	require.NoError(t, writeTopology(&out, &droverv1.GetTopologyResponse{WindowMs: 5000}, false))
	golden(t, "topology", out.String())

	got, code := drover(t, serveMeasuring(t), []string{"topology"})
	require.NotZero(t, code)
	require.Contains(t, got.stderr.String(), "too old to measure the network")
}
