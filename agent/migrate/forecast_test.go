package migrate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
	"github.com/drover-mesh/drover/state"
)

// A pod of 1 GiB that writes 1000 pages a second, on 150 Mbit/s.
func TestModesAreForecast(t *testing.T) {
	look := converge.Look{Present: 1 << 18, Written: 500, Over: 500 * time.Millisecond, Rate: 18.75e6, Images: 1 << 20, Cores: 0.5}
	const whole = (1<<30 + 1<<20) / 18.75e6 // seconds
	for _, c := range []struct {
		mode      Mode
		left      time.Duration // at most
		took      float64       // at least, in seconds
		rounds    int           // at least
		converges bool
	}{
		{StopCopy, 58 * time.Second, whole, 0, true},
		{PreCopy, converge.Budget, whole, 2, true},
		{PostCopy, converge.Budget, whole, 0, true},
		{Hybrid, converge.Budget, whole, 1, true},
	} {
		t.Run(string(c.mode), func(t *testing.T) {
			f := Preflight{Plan: Plan{Mode: c.mode}}.Forecast(look)
			require.LessOrEqual(t, f.Left, c.left)
			require.InEpsilon(t, c.took, f.Took.Seconds(), 0.35)
			require.GreaterOrEqual(t, f.Took.Seconds(), c.took-1e-3)
			require.GreaterOrEqual(t, f.Rounds, c.rounds)
			require.Equal(t, c.converges, f.Converges)
			require.NotEmpty(t, f.Then.Why)
		})
	}
	look.Written = 10_000 // in half a second
	f := Preflight{Plan: Plan{Mode: PreCopy, Terms: Terms{OnDivergence: converge.AnswerFail}}}.Forecast(look)
	require.False(t, f.Converges)
	require.Equal(t, converge.Fail, f.Then.Do)
	f = Preflight{Plan: Plan{Mode: PreCopy}}.Forecast(look)
	require.False(t, f.Converges)
	require.InDelta(t, 0.11, f.Then.Share, 0.01, "more than a tenth of what it used, with less than a tenth of a core")
	require.LessOrEqual(t, f.Left, converge.Budget, "is low enough")
	look.Cores = 4
	f = Preflight{Plan: Plan{Mode: PreCopy}}.Forecast(look)
	require.False(t, f.Converges)
	require.Less(t, f.Then.Share, 0.3)
	require.LessOrEqual(t, f.Left, converge.Budget)
}

// A pod of 1 GiB on a link that carries that in 10 s.
func TestForecastCountsWhatCanNotFollowThePod(t *testing.T) {
	quiet := converge.Look{Present: 1 << 18, Over: time.Second, Rate: 1 << 30 / 10.0, Cores: 1}
	busy, shared := quiet, quiet
	busy.Written, shared.Shared = 1<<17, 1<<17
	both := busy
	both.Shared = 1 << 17
	calm := quiet
	calm.Written = 1 << 18 / 1000
	toStandby := Plan{Mode: PreCopy, Target: "fra", Asked: time.Unix(100, 0), Pod: state.Pod{Standby: &state.Standby{Node: "fra", Taken: time.Unix(0, 0)}}}
	follows := Plan{Mode: PreCopy, Terms: Terms{OnDivergence: converge.AnswerHybrid}}
	for name, c := range map[string]struct {
		ahead      Preflight
		look       converge.Look
		left, took float64 // seconds
	}{
		"what diverges follows":            {Preflight{Plan: follows}, busy, 0, 30},
		"after as many rounds by hybrid":   {Preflight{Plan: Plan{Mode: Hybrid}}, busy, 0, 30},
		"but not what of it is shared":     {Preflight{Plan: follows}, both, 5, 30},
		"nor by post-copy":                 {Preflight{Plan: Plan{Mode: PostCopy}}, shared, 5, 10},
		"CRIU copies what is in images":    {Preflight{Plan: Plan{Mode: PreCopy}, Facts: Facts{ImageBytes: copyRate, MemoryBytes: 1 << 30}}, quiet, 1, 11},
		"files take time, but no downtime": {Preflight{Plan: Plan{Mode: PreCopy}, Facts: Facts{UpperBytes: 1 << 30}}, quiet, 0, 20},
		"to its standby what has changed":  {Preflight{Plan: toStandby, Offer: Offer{Chunks: true}, Facts: Facts{UpperBytes: 1 << 30}}, calm, 0, 1},
	} {
		f := c.ahead.Forecast(c.look)
		require.InDelta(t, c.left, f.Left.Seconds(), 0.1, name)
		require.InDelta(t, c.took, f.Took.Seconds(), 0.2, name)
	}
}
