package wan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProfileReplacesAllButACut(t *testing.T) {
	for _, p := range Profiles() {
		want, err := ParseConditions(p.Conditions)
		require.NoError(t, err)
		want.Loss = 0.03
		got, err := ParseConditions(p.Name + ",loss=3%")
		require.NoError(t, err)
		require.Equal(t, want, got)

		change, err := ParseChange([]string{p.Name, "loss=3%"})
		require.NoError(t, err)
		want.Cut = true
		require.Equal(t, want, change.Apply(Conditions{Corrupt: 1, MTU: 100, Queue: 1, Cut: true}))
	}
}

func TestProfileErrors(t *testing.T) {
	for text, complaint := range map[string]string{
		"dsl": "or a profile: lte, satellite, intercontinental", "lte,satellite": "want KEY=VALUE",
		"lte,burst=-1ms": "want 0 to 1m", "lte,return-rate=unlimited": "want a limited rate",
	} {
		_, err := ParseConditions(text)
		require.ErrorContains(t, err, complaint, text)
	}
	_, err := ParseChange([]string{"dsl"})
	require.ErrorContains(t, err, `"dsl": want KEY=VALUE, or a profile`)
}

func TestReturnRateAppliesToTheOppositeDirection(t *testing.T) {
	r, _ := newTestRouter(t, Conditions{Rate: 50e6, ReturnRate: 10e6})
	requireRates := func(there, back Rate) {
		t.Helper()
		require.Equal(t, Conditions{Rate: there}, link(t, r.Links(), "a", "c").Conditions)
		require.Equal(t, Conditions{Rate: back}, link(t, r.Links(), "c", "a").Conditions)
	}
	set := func(word string) {
		change, err := ParseChange([]string{word})
		require.NoError(t, err)
		require.NoError(t, r.Change("a", "c", change))
		require.NoError(t, r.Change("c", "a", change.Reversed()))
	}
	requireRates(50e6, 10e6)
	set("return-rate=1mbit")
	requireRates(50e6, 1e6)
	set("rate=2mbit")
	requireRates(2e6, 2e6)
}

func TestBurstsLastForATime(t *testing.T) {
	const n, loss = 500_000, 0.05
	for name, c := range map[string]struct {
		rate     Rate
		interval time.Duration
		run      float64 // packets lost in a row
	}{
		"busy":   {interval: 100 * time.Microsecond, run: 20},
		"queued": {rate: 80e6, run: 20},
		"quiet":  {interval: time.Second, run: 1 / (1 - loss)},
	} {
		l := NewLink(Conditions{Loss: loss, Burst: 2 * ms, Rate: c.rate, Queue: 1 << 30}, 1, 2)
		lost, runs, last := 0.0, 0.0, Carried
		for i := range n {
			fate := l.Enqueue(time.Duration(i)*c.interval, 1000).Fate
			if fate == Lost {
				if lost++; last != Lost {
					runs++
				}
			}
			last = fate
		}
		require.InEpsilon(t, loss, lost/n, 0.1, name)
		require.InEpsilon(t, c.run, lost/runs, 0.1, name)
	}
}

func FuzzParseConditions(f *testing.F) {
	f.Add("lte,loss=100%")
	for _, p := range Profiles() {
		f.Add(p.Conditions)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := ParseConditions(text); err == nil {
			require.NoError(t, c.directed(true).Validate())
			require.GreaterOrEqual(t, NewLink(c, 1, 2).Enqueue(0, 1000).Arrival, time.Duration(0))
		}
	})
}
