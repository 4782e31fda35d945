package kubedemo

import (
	"slices"

	"github.com/drover-mesh/drover/test/demo"
)

// Comparison sets moves between clusters beside moves between plain hosts. Its JSON names are stable.
type Comparison struct {
	Moves     int `json:"moves"`
	ClientGap struct {
		P50 float64 `json:"p50"`
		Max float64 `json:"max"`
	} `json:"client_gap_ms"`
	HostGap struct {
		P50 float64 `json:"p50"`
	} `json:"host_gap_ms"`
	// These three are of the moves between clusters.
	Resets       int   `json:"resets"`
	Lost         int64 `json:"lost"`
	RestartCount int32 `json:"restart_count"`
}

// Compare summarizes two runs.
func Compare(clusters Result, hosts demo.Result) Comparison {
	c := Comparison{Moves: len(clusters.Moves), Resets: clusters.Client.Resets, Lost: clusters.Client.Lost, RestartCount: clusters.RestartCount}
	var clusterGaps, hostGaps []float64
	for _, m := range clusters.Moves {
		clusterGaps, c.ClientGap.Max = append(clusterGaps, m.ClientGapMS), max(c.ClientGap.Max, m.ClientGapMS)
	}
	for _, m := range hosts.Moves {
		hostGaps = append(hostGaps, m.ClientGapMS)
	}
	c.ClientGap.P50, c.HostGap.P50 = median(clusterGaps), median(hostGaps)
	return c
}

// median averages the middle two of an even number, because moves in the two directions may differ.
func median(values []float64) float64 {
	n := len(values)
	if n == 0 {
		return 0
	}
	slices.Sort(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}
