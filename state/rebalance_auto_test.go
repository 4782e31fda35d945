package state

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// autoRun drives an AutoRebalancer once a minute. Its pods start at nyc, and have clients there and at fra.
type autoRun struct {
	AutoRebalancer
	view    View
	history []PastMove
	moved   []int // the minute of each move
	minute  int
}

func newAutoRun(t *testing.T, pods int) *autoRun {
	mesh := []Command{annotatedPod("manual", "nyc", Needs{})}
	for i := range pods {
		mesh = append(mesh, annotatedPod(fmt.Sprint("p", i), "nyc", Needs{}, AnnotationRebalance, "auto"))
	}
	return &autoRun{AutoRebalancer: AutoRebalancer{Persist: 3 * time.Minute, Cooldown: 10 * time.Minute}, view: three(t, mesh...)}
}

func (a *autoRun) until(end int, shareAtFra func(minute int) float64) []int {
	for ; a.minute < end; a.minute++ {
		m, share, now := measuredWith(), shareAtFra(a.minute), time.Unix(int64(60*a.minute), 0)
		m.Use = map[string]Use{}
		for _, p := range a.view.Pods() {
			m.Traffic = append(m.Traffic, clientsAt(p.Name, "fra", 100*share), clientsAt(p.Name, "nyc", 100*(1-share)))
			m.Use[p.Name] = Use{State: 100}
		}
		for _, step := range a.Decide(a.view, RebalanceRequest{Measured: m}, a.history, now) {
			a.view = afterStep(a.view, step)
			for _, move := range step.Moves {
				a.history, a.moved = append(a.history, PastMove{move.UID, move.From, move.To, now, move.Bytes}), append(a.moved, a.minute)
			}
		}
	}
	return a.moved
}

func steadily(share float64) func(int) float64 { return func(int) float64 { return share } }

func swingingEvery(minutes int) func(int) float64 {
	return func(minute int) float64 { return float64(1 - minute/minutes%2) }
}

func TestSteadyLoadCausesNoMoves(t *testing.T) {
	for seed := range uint64(5) {
		rng := rand.New(rand.NewPCG(seed, 0))
		require.Empty(t, newAutoRun(t, 1).until(600, func(minute int) float64 {
			if minute%30 < 2 { // a burst
				return 1
			}
			return 0.5 + 0.04*rng.NormFloat64()
		}), "seed %d", seed)
	}
}

func TestOscillatingLoadCausesNoPingPong(t *testing.T) {
	for _, half := range []int{1, 2, 3, 5, 8, 11, 15, 20, 30, 40} {
		sine := func(minute int) float64 { return 0.5 + math.Sin(math.Pi*float64(minute)/float64(half))/2 }
		for _, load := range []func(int) float64{swingingEvery(half), sine} {
			require.LessOrEqual(t, len(newAutoRun(t, 1).until(600, load)), 1, "swings every %d minutes", half)
		}
	}
	require.Equal(t, []int{3, 100}, newAutoRun(t, 1).until(600, swingingEvery(60)), "a return doubles the wait")
}

func TestALastingShiftIsFollowed(t *testing.T) {
	require.Equal(t, []int{3, 723, 1443, 2163}, newAutoRun(t, 1).until(2880, swingingEvery(720)))
}

func TestANewLeaderKeepsTheCooldown(t *testing.T) {
	a := newAutoRun(t, 1)
	a.history = []PastMove{{UID: "u-p0", From: "nyc", To: "fra", At: time.Unix(0, 0)}} // it failed
	require.Equal(t, []int{10}, a.until(20, steadily(1)))
}

func TestAutomaticMovesKeepToTheBudget(t *testing.T) {
	moves, bytes := newAutoRun(t, 5), newAutoRun(t, 5)
	moves.MovesPerHour, bytes.BytesPerHour = 2, 250
	require.Equal(t, []int{3, 3, 63, 63, 123}, moves.until(200, steadily(1)))
	require.Equal(t, moves.moved, bytes.until(200, steadily(1)))
}
