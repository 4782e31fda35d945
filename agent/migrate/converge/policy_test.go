package converge

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// bounded is more rounds than any move should take.
const bounded = 400

// anyPod returns a random pod of a few KiB to 64 GiB on a link of 1 Mbit/s to 40 Gbit/s. It writes evenly, in a hot set, or in
// bursts.
func anyPod(dice *rand.Rand, bursts bool) *pod {
	between := func(low, high float64) float64 { return math.Exp(math.Log(low) + dice.Float64()*math.Log(high/low)) }
	p := &pod{present: int(between(10, 16<<20)), cores: between(0.02, 32), link: between(125e3, 5e9)}
	if dice.IntN(2) == 0 {
		p.images = int64(between(1e3, 50e6))
	}
	for range dice.IntN(4) {
		w := writer{pages: max(float64(p.present)*between(1e-4, 1), 1), rate: p.link / pageSize * between(1e-4, 10)}
		if bursts && dice.IntN(2) == 0 {
			w.every = time.Duration(between(1e6, 100e9))
			w.busy = time.Duration(dice.Float64() * float64(w.every))
		}
		p.writers = append(p.writers, w)
	}
	return p
}

func (p *pod) String() string {
	return fmt.Sprintf("%d pages, %.2f cores, link %.3g B/s, images %d, writers %+v", p.present, p.cores, p.link, p.images, p.writers)
}

func anyLimits(dice *rand.Rand) Limits {
	return Limits{
		Budget: time.Duration(math.Exp(math.Log(1e6) + dice.Float64()*math.Log(10e9/1e6))), Answer: Answers()[dice.IntN(len(Answers()))],
	}
}

// forSeeds tries many pods. A failure names the seed.
func forSeeds(t *testing.T, try func(t *testing.T, dice *rand.Rand)) {
	t.Helper()
	for seed := range uint64(4000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { try(t, rand.New(rand.NewPCG(seed, 5))) })
		if t.Failed() {
			return
		}
	}
}

func TestRoundsEndWhateverThePodDoes(t *testing.T) {
	forSeeds(t, func(t *testing.T, dice *rand.Rand) {
		p, l := anyPod(dice, true), anyLimits(dice)
		p.noise = dice
		m := p.move(l, bounded, nil)
		require.Less(t, m.rounds, bounded, "%s, %+v", p, l)
		switch m.last.Do {
		case Freeze:
		case Hybrid:
			require.Equal(t, AnswerHybrid, l.Answer)
		case Fail:
			require.Equal(t, AnswerFail, l.Answer)
		default:
			t.Fatalf("it ends with %s", m.last.Do)
		}
		if l.Answer != AnswerThrottle {
			require.Empty(t, m.steps)
		}
		for i, share := range m.steps {
			require.GreaterOrEqual(t, share*p.cores, max(least, min(Floor, p.cores/lowest))-1e-9, "%s", p)
			require.Less(t, share, append([]float64{1}, m.steps...)[i])
		}
	})
}

// The rounds end even with absurd measurements, such as wrong page counts or a stopped clock.
func TestRoundsEndWhateverIsMeasured(t *testing.T) {
	forSeeds(t, func(t *testing.T, dice *rand.Rand) {
		p := New(anyLimits(dice))
		upTo := func(most float64) float64 {
			if dice.IntN(4) == 0 {
				return 0
			}
			return math.Exp(dice.Float64() * math.Log(most))
		}
		for range 2000 {
			r := Round{
				Sent: int(upTo(1e9)), Bytes: int64(upTo(1e15)), Since: time.Duration(upTo(1e15)), Took: time.Duration(upTo(1e15)), Rate: upTo(1e12),
				Present: int(upTo(1e9)), Images: int64(upTo(1e12)), Scan: time.Duration(upTo(1e12)), Cores: upTo(100),
				Cut: dice.IntN(2) == 0,
			}
			d := p.Next(r)
			require.GreaterOrEqual(t, d.Estimate, time.Duration(0), "%+v", r)
			require.GreaterOrEqual(t, d.Dirty, 0)
			require.NotEmpty(t, d.Why)
			if d.Do != Again && d.Do != Throttle {
				return
			}
		}
		t.Fatal("they don't end")
	})
}

func TestAPodThatConvergesIsLeftAlone(t *testing.T) {
	tried := 0
	forSeeds(t, func(t *testing.T, dice *rand.Rand) {
		p, l := anyPod(dice, false), anyLimits(dice)
		if !p.converges(l.Budget, 1) {
			return
		}
		tried++
		if dice.IntN(2) == 0 {
			p.noise = dice
		}
		m := p.move(l, bounded, nil)
		require.Empty(t, m.steps, "%s, %+v", p, l)
		require.Equal(t, Freeze, m.last.Do)
		require.False(t, m.last.Diverges, "%s, %+v: %+v", p, l, m.last)
		require.LessOrEqual(t, m.final, l.Budget*11/10+little, "%s, %+v: %+v", p, l, m.last)
	})
	require.Greater(t, tried, 300)
}

func TestAPodThatCouldConvergeIsThrottledUntilItDoes(t *testing.T) {
	tried := 0
	forSeeds(t, func(t *testing.T, dice *rand.Rand) {
		p, l := anyPod(dice, false), anyLimits(dice)
		if p.cores <= 2*Floor || p.converges(l.Budget, 1) || !p.converges(l.Budget, Floor/p.cores) {
			return
		}
		tried++
		l.Answer = AnswerThrottle
		m := p.move(l, bounded, nil)
		require.Equal(t, Freeze, m.last.Do)
		require.LessOrEqual(t, m.final, l.Budget*11/10+little, "%s, %+v: %+v", p, l, m)
	})
	require.Greater(t, tried, 100)
}

// The final transfer never takes longer than estimated.
func TestEstimatesAreBounds(t *testing.T) {
	forSeeds(t, func(t *testing.T, dice *rand.Rand) {
		p, l := anyPod(dice, false), anyLimits(dice)
		m := p.move(l, bounded, nil)
		require.LessOrEqual(t, m.final, m.last.Estimate*101/100+p.transfer(2*pageSize), "%s, %+v: %+v", p, l, m.last)
	})
}

func TestForecastsEnd(t *testing.T) {
	forSeeds(t, func(t *testing.T, dice *rand.Rand) {
		p, l := anyPod(dice, false), anyLimits(dice)
		over := time.Duration(1 + dice.IntN(2e9))
		look := Look{Present: p.present, Written: int(p.written(0, over, 1)), Over: over, Rate: p.link, Images: p.images, Cores: p.cores}
		look.Within = over / 10
		look.Hot = int(p.written(0, look.Within, 1))
		f := Forecast(l, look)
		require.Less(t, f.Rounds, bounded)
		require.GreaterOrEqual(t, f.Bytes, int64(p.present)*pageSize)
		require.GreaterOrEqual(t, f.Left, time.Duration(0))
	})
	require.Equal(t, 2, Forecast(Limits{}, Look{}).Rounds, "of a pod of which nothing is known")
}

// A few constantly written pages take the same time in every round, whatever the pod's size.
func TestForecastsSeeAHotSet(t *testing.T) {
	const rate, soon, later = 18.75e6, 50 * time.Millisecond, 500 * time.Millisecond
	for hot, converges := range map[float64]bool{100: true, 1500: false} {
		p := &pod{present: 1 << 18, cores: 1, link: rate, writers: []writer{{pages: hot, rate: 100_000}}}
		f := Forecast(Limits{Answer: AnswerFail}, Look{
			Present: p.present, Written: int(p.written(0, later, 1)), Over: later, Hot: int(p.written(0, soon, 1)), Within: soon, Rate: rate, Cores: 1,
		})
		require.Equal(t, converges, f.Converges, "%v pages: %+v", hot, f)
		require.Equal(t, converges, p.move(Limits{Answer: AnswerFail}, bounded, nil).last.Do == Freeze)
	}
}

// A pod that writes evenly behaves as forecast.
func TestForecastsComeTrue(t *testing.T) {
	const rate = 18.75e6 // 150 Mbit/s
	for _, c := range []struct {
		writes    float64 // pages a second
		converges bool
	}{{0, true}, {100, true}, {1000, true}, {3000, true}, {20000, false}} {
		p := &pod{present: 1 << 18, cores: 1, link: rate, writers: []writer{{pages: 1 << 18, rate: c.writes}}}
		f := Forecast(Limits{}, Look{Present: 1 << 18, Written: int(p.written(0, time.Second, 1)), Over: time.Second, Rate: rate, Cores: 1})
		m := p.move(Limits{}, bounded, nil)
		require.Equal(t, c.converges, f.Converges, "%v: %+v", c.writes, f)
		require.Equal(t, c.converges, len(m.steps) == 0)
		require.InDelta(t, m.rounds, f.Rounds, 2)
		require.InDelta(t, m.final.Seconds(), f.Left.Seconds(), 0.05)
		require.InEpsilon(t, p.now.Seconds(), f.Took.Seconds(), 0.1)
	}
}

// The pod writes at a twentieth of the link rate. A round that waited for the link may leave as much as the one before it.
func TestACutLinkIsNotTakenForDivergence(t *testing.T) {
	const rate, all = 10 << 20, 1 << 13 // pages
	move := func(in int, down time.Duration, told bool) Action {
		p, r := New(Limits{Answer: AnswerFail}), Round{Sent: all, Rate: rate, Present: all}
		for n := 1; ; n++ {
			require.Less(t, n, bounded)
			r.Bytes, r.Cut = int64(r.Sent)*pageSize, n == in && told
			if r.Took = time.Duration(r.Bytes) * time.Second / rate; n == in {
				r.Took += down
			}
			if d := p.Next(r); d.Do != Again {
				return d.Do
			}
			r.Since, r.Sent = r.Took, min(int(r.Took.Seconds()*rate/20/pageSize), all)
		}
	}
	var untold []Action
	for in := 1; in <= 3; in++ {
		for down := 2 * time.Second; down <= 2*time.Minute; down += time.Second {
			require.Equal(t, Freeze, move(in, down, true), "down for %s in round %d", down, in)
			untold = append(untold, move(in, down, false))
		}
	}
	require.Contains(t, untold, Fail, "it takes knowing")
}

func TestWritesAreWatchedBeforeTheFreeze(t *testing.T) {
	p := New(Limits{})
	r := Round{Sent: 1000, Bytes: 4 << 20, Took: time.Second, Present: 1000, Blind: true}
	require.Equal(t, Again, p.Next(r).Do)
	r.Sent, r.Bytes, r.Since, r.Took = 0, 0, time.Second, 10*time.Millisecond
	require.Equal(t, Watch, p.Next(r).Do)
	r.Blind, r.Since = false, r.Took
	require.Equal(t, Freeze, p.Next(r).Do)
}

// If reading a large pod dominates its rounds, throttling doesn't shorten them, but write tracking does.
func TestWritesAreWatchedBeforeAThrottle(t *testing.T) {
	p := New(Limits{})
	r := Round{Sent: 1 << 20, Bytes: 4 << 30, Took: 4 * time.Minute, Rate: 18 << 20, Present: 1 << 20, Blind: true, Cores: 0.1}
	require.Equal(t, Again, p.Next(r).Do)
	r.Since, r.Sent, r.Bytes, r.Took = time.Second, 1000, 2200<<10, time.Second
	done := Again
	for n := 0; done == Again; n++ {
		require.Less(t, n, 10)
		done = p.Next(r).Do
	}
	require.Equal(t, Watch, done)
	r.Blind = false
	require.Equal(t, Again, p.Next(r).Do, "this was written before that")
	r.Since, r.Sent, r.Bytes, r.Took = 50*time.Millisecond, 50, 110<<10, 50*time.Millisecond
	require.NotEqual(t, Throttle, p.Next(r).Do)
}

// With more CPU time for page faults, the pod would again write faster than the link can send.
func TestThrottledPodIsNotWatchedForTheTimeThatSendingTakes(t *testing.T) {
	p := New(Limits{})
	p.begun, p.used, p.cores, p.best = true, 1, 0.2, time.Nanosecond
	d := p.Next(Round{Sent: 1000, Bytes: 1600 << 10, Since: Budget * 5 / 4, Took: Budget * 5 / 4, Rate: 18 << 20, Present: 25000, Blind: true})
	require.Equal(t, Freeze, d.Do)
	require.InDelta(t, 0.2, d.Cores, 1e-9)
}

// A throttled pod has little CPU time for the page faults of write tracking.
func TestThrottledPodsAreWatchedOnlyIfThatPays(t *testing.T) {
	for took, want := range map[time.Duration]Decision{
		Budget / 2: {Do: Freeze, Cores: 0.1, Share: 0.1},
		Budget * 3: {Do: Watch, Cores: 0.3, Share: 0.3},
	} {
		p := New(Limits{})
		p.begun, p.used, p.cores, p.best = true, 1, 0.1, time.Nanosecond
		d := p.Next(Round{Sent: 20, Bytes: 80 << 10, Since: took, Took: took, Rate: 100 << 20, Present: 1 << 20, Blind: true})
		require.Equal(t, want.Do, d.Do, took)
		require.InDelta(t, want.Cores, d.Cores, 1e-9)
		require.InDelta(t, want.Share, d.Share, 1e-9)
	}
}

// PostgreSQL with 512 MiB of shared buffers: scanning its processes takes longer than the budget, whatever they write.
func TestAPodIsNotThrottledForTheTimeThatAScanTakes(t *testing.T) {
	r := Round{Sent: 170, Bytes: 700 << 10, Since: 190 * time.Millisecond, Took: 190 * time.Millisecond, Rate: 16 << 20, Present: 150_000, Scan: 150 * time.Millisecond, Cores: 0.3}
	for answer, want := range map[Answer]Action{AnswerThrottle: Freeze, AnswerFail: Fail} {
		p := New(Limits{Answer: answer})
		d := p.Next(r)
		for d.Do == Again {
			d = p.Next(r)
		}
		require.Equal(t, want, d.Do, d.Why)
	}
}
