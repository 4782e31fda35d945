package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// A PastMove is a move that a rebalance made or tried.
type PastMove struct {
	UID, From, To string
	At            time.Time
	Bytes         int64
}

// An AutoRebalancer decides the moves of the pods that opt in. It remembers only since when a move of each pod has been worth it, so a
// new one waits longer, and never acts sooner. It is not safe for concurrent use.
type AutoRebalancer struct {
	// Persist is how long a pod's move must be in every plan before it is made.
	Persist time.Duration
	// Cooldown is how long a pod stays after a move. It doubles each time that the pod has returned to a site.
	Cooldown time.Duration
	// MovesPerHour and BytesPerHour limit the whole mesh. 0 means no limit.
	MovesPerHour int
	BytesPerHour int64

	since map[string]time.Time // by UID
}

const (
	autoMinGain = 0.3
	// returnCooldowns is for how many cool-downs a gain must last before a pod returns to a site. Load that swings faster is not followed.
	returnCooldowns = 4
	memoryCooldowns = 64
	maxDoublings    = 4
)

// Memory returns for how long a past move matters.
func (a *AutoRebalancer) Memory() time.Duration { return max(time.Hour, memoryCooldowns*a.Cooldown) }

// Decide returns the steps to take now. Call it at a steady interval, with the history oldest first. A MinGain of 0 means 30 %, and
// the request's limits are replaced by what is left of the hour's budget.
func (a *AutoRebalancer) Decide(v View, r RebalanceRequest, history []PastMove, now time.Time) []RebalanceStep {
	only := r.Only
	r.Only = func(p Pod) bool { return v.Policy(p.Name).Rebalance && (only == nil || only(p)) }
	r.MinGain, r.MaxMoves, r.MaxBytes, r.direct = cmp.Or(r.MinGain, autoMinGain), 0, 0, true
	wanted := PlanRebalance(v, r).Steps
	a.track(wanted, now)

	trails, ripe := a.trails(v, r.Measured, history, now), map[string]string{} // the new site, by UID
	for _, step := range wanted {
		mustWait := func(m RebalanceMove) bool {
			t, persist := trails[m.UID], a.Persist
			cooldown := a.Cooldown << min(t.returns, maxDoublings)
			if step.Reason != ReasonRule && t.leadsBack(r.Measured, table.At(v.t.nodes, m.From), table.At(v.t.nodes, m.To)) {
				persist = max(persist, returnCooldowns*cooldown)
			}
			return now.Sub(a.since[m.UID]) < persist || now.Sub(t.last) < cooldown
		}
		if !slices.ContainsFunc(step.Moves, mustWait) {
			for _, m := range step.Moves {
				ripe[m.UID] = table.At(v.t.nodes, m.To).Site
			}
		}
	}
	if len(ripe) == 0 || !a.limit(&r, history, now) {
		return nil
	}
	// The steps that must wait may have made room for the others, so plan again without them.
	r.Only, r.onlyTo = func(p Pod) bool { return ripe[p.UID] != "" }, ripe
	steps := PlanRebalance(v, r).Steps
	for _, step := range steps {
		for _, m := range step.Moves {
			delete(a.since, m.UID)
		}
	}
	return steps
}

// track forgets the pods that no step moves, and notes the time for the new ones.
func (a *AutoRebalancer) track(steps []RebalanceStep, now time.Time) {
	since := map[string]time.Time{}
	for _, step := range steps {
		for _, m := range step.Moves {
			since[m.UID] = cmp.Or(a.since[m.UID], now)
		}
	}
	a.since = since
}

// A trail sums up the recent moves of a pod.
type trail struct {
	last    time.Time
	left    []Node
	returns int
}

// leadsBack reports whether a move ends at a site that the pod has left, or nearer to one than to its start.
func (t trail) leadsBack(m Measurements, from, to Node) bool {
	length, _ := m.between(from, to)
	return slices.ContainsFunc(t.left, func(old Node) bool {
		rest, known := m.between(old, to)
		return old.Site == to.Site || known && old.Site != from.Site && rest < length
	})
}

func (a *AutoRebalancer) trails(v View, measured Measurements, history []PastMove, now time.Time) map[string]trail {
	trails := map[string]trail{}
	for _, m := range history {
		if now.Sub(m.At) >= a.Memory() {
			continue
		}
		t := trails[m.UID]
		if t.leadsBack(measured, table.At(v.t.nodes, m.From), table.At(v.t.nodes, m.To)) {
			t.returns++
		}
		t.last, t.left = m.At, append(t.left, table.At(v.t.nodes, m.From))
		trails[m.UID] = t
	}
	return trails
}

// limit sets the request's limits to what the last hour has left, and reports whether that is anything.
func (a *AutoRebalancer) limit(r *RebalanceRequest, history []PastMove, now time.Time) bool {
	moves, bytes := a.MovesPerHour, a.BytesPerHour
	for _, m := range history {
		if now.Sub(m.At) < time.Hour {
			moves, bytes = max(0, moves-1), max(0, bytes-max(0, m.Bytes))
		}
	}
	r.MaxMoves, r.MaxBytes = moves, bytes
	return (moves > 0 || a.MovesPerHour == 0) && (bytes > 0 || a.BytesPerHour == 0)
}
