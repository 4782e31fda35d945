package simulate

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func fiveSites() Matrix {
	return Matrix{{0, 10, 80, 140, 160}, {10, 0, 90, 150, 150}, {80, 90, 0, 70, 220}, {140, 150, 70, 0, 170}, {160, 150, 220, 170, 0}}
}

func TestThePlannerBeatsSpreadAndGreedy(t *testing.T) {
	r, err := Run(Options{RTT: fiveSites(), Nodes: 30, Pods: 300, Spare: 0.1})
	require.NoError(t, err)
	spread, greedy, drover := r.Strategies[0], r.Strategies[1], r.Strategies[2]
	require.Less(t, greedy.MeanLatencyMS, spread.MeanLatencyMS)
	require.Less(t, drover.MeanLatencyMS, min(greedy.MeanLatencyMS, 0.4*spread.MeanLatencyMS))
	require.Less(t, drover.CrossSiteBytes, spread.CrossSiteBytes/2)
}

func TestSmallPlansAreNearTheOptimum(t *testing.T) {
	for seed := range uint64(20) {
		r, err := Run(Options{RTT: fiveSites(), Nodes: 3, Pods: 8, Spare: 0.1, Seed: seed})
		require.NoError(t, err)
		require.GreaterOrEqual(t, r.Strategies[2].MeanLatencyMS, *r.OptimumMS-1e-9, "seed %d", seed)
		require.LessOrEqual(t, r.Strategies[2].MeanLatencyMS, *r.OptimumMS*1.1, "seed %d", seed)
	}
}

func TestNothingMovesInAFullMesh(t *testing.T) {
	r, err := Run(Options{RTT: fiveSites(), Nodes: 7, Pods: 20})
	require.NoError(t, err)
	require.Zero(t, r.Strategies[2].Moves)
}

func TestReadMatrix(t *testing.T) {
	for _, text := range []string{
		",a,b\na,0,2\nb,3,0",
		"\ufeffRound trips;;;\r\n\r\nsite;a;b;\r\nB; 2,5 ms;-;\r\nA;-;2,5;\r\n",
		"\ta\tb\na\t\t2.5\nb\t\t\n",
	} {
		m, err := ReadMatrix(strings.NewReader(text))
		require.NoError(t, err, text)
		require.Equal(t, Matrix{{0, 2.5}, {2.5, 0}}, m, text)
	}
	for want, text := range map[string]string{
		"2 to 1000 sites":      strings.Repeat("a,1\n", 2000),
		"limit of 16 MiB":      strings.Repeat(" ", maxFileBytes+1),
		"want a square":        ",a,b,c\na,0,1,1\nb,1,0,1",
		`"c" has no column`:    ",a,b\na,0,1\nc,1,0",
		"commas and points":    ";a;b\na;0;1.200\nb;1,5;0",
		"two rows":             ",a,a\na,0,1\na,1,0",
		"has 1 values":         ",a,b\na,0,1\nb,1",
		`"NaN" is not`:         ",a,b\na,0,NaN\nb,1,0",
		`"-1" is not`:          ",a,b\na,0,-1\nb,1,0",
		`"1,234" is not`:       ";a;b\na;0;1,234\nb;1;0",
		"both cells are empty": ",a,b\na,0,\nb,,0",
	} {
		_, err := ReadMatrix(strings.NewReader(text))
		require.ErrorContains(t, err, want)
	}
}

func FuzzReadMatrix(f *testing.F) {
	f.Add(",a,b\na,0,2\nb,3,0")
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := ReadMatrix(strings.NewReader(text)); err == nil {
			r, err := Run(Options{RTT: m, Nodes: 2, Pods: 3, Spare: 0.1})
			require.NoError(t, err)
			require.GreaterOrEqual(t, *r.OptimumMS, 0.0)
		}
	})
}
