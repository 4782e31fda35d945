package ui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func TestAPlanShowsGainCostAndWhatItLeaves(t *testing.T) {
	var out strings.Builder
	require.NoError(t, WriteRebalancePlan(&out, &droverv1.RebalanceReport{
		Steps: []*droverv1.RebalanceStep{{
			Moves:  []*droverv1.RebalanceMove{{Pod: "db", From: "nyc", To: "ams"}, {Pod: "web", From: "nyc", To: "ams"}},
			Reason: "rule", GainMsPerSecond: -40, SavedBytesPerSecond: -2048, Bytes: 64 << 20, DurationMs: 3000,
		}},
		After: &droverv1.NetworkCost{MeanRttMs: 8}, Misplaced: []*droverv1.MisplacedPod{{Pod: "job", Reason: "fra:\ntoo far"}}, HasTraffic: true,
	}))
	for _, want := range []string{`1 +db +nyc +ams +rule +-40 ms/s +-2.*KiB/s +64.*MiB, 3`, `1 +web +nyc +ams +same group`, `0.0 -> 8.0 ms`, `job .* fra: too far`} {
		require.Regexp(t, want, out.String())
	}

	out.Reset()
	require.NoError(t, WriteRebalancePlan(&out, &droverv1.RebalanceReport{}))
	require.Contains(t, out.String(), "No traffic has been measured")
}
