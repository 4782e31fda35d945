package state

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/score"
)

// A RebalanceRequest asks for moves that improve the placement.
type RebalanceRequest struct {
	Measured Measurements
	// Ready is as in [Request]. Pods on a node that is not ready stay, and their traffic is ignored.
	Ready func(node string) (why string)
	// Only selects the pods that may move. nil means all.
	Only func(Pod) bool
	// MaxMoves and MaxBytes limit the whole plan. 0 means no limit.
	MaxMoves int
	MaxBytes int64
	// MinGain is the share of its pods' delay that a step must save. 0 means 5 %.
	MinGain float64

	direct bool              // see [score.Problem]
	onlyTo map[string]string // the one site to which a pod may go, by UID
}

// A RebalancePlan is a list of steps to take in order. It may be stopped after any step, because each keeps all hard rules.
type RebalancePlan struct {
	Steps         []RebalanceStep
	Before, After NetworkCost
	// Unrepaired are the selected pods that are outside their sites or latency bounds even after the plan.
	Unrepaired []Stranded
	// Truncated means that the search reached its limit of work, so another plan may gain more.
	Truncated bool
}

// The reasons for a [RebalanceStep]. Only a step for latency always has a positive gain.
const (
	ReasonLatency = "latency" // the pods get closer to their peers and clients
	ReasonRule    = "rule"    // a pod is outside its sites or latency bounds
	ReasonLoad    = "load"    // a node is overloaded
	ReasonRoom    = "room"    // later steps need it, and gain more than it loses
)

// A RebalanceStep is one move, or up to [MaxGroup] that are to be made as a group.
type RebalanceStep struct {
	Moves  []RebalanceMove
	Reason string
	// Gain and CrossSiteSaved are what the step takes off Delay and CrossSiteBytes of the [NetworkCost].
	Gain, CrossSiteSaved float64
	// Bytes and Duration are its predicted cost.
	Bytes    int64
	Duration time.Duration
}

// A RebalanceMove takes a pod from one node to another.
type RebalanceMove struct {
	Pod, UID, From, To string
	Bytes              int64
	Duration           time.Duration
}

// NetworkCost is what the measured traffic costs under one placement.
type NetworkCost struct {
	// MeanRTT is the round-trip time of the average packet.
	MeanRTT time.Duration
	// Delay is the milliseconds for which all pods and clients together wait on the network, per second.
	Delay float64
	// CrossSiteBytes is per second.
	CrossSiteBytes float64
}

const (
	defaultMinGain = 0.05
	// warmPercent is how far a plan fills a node. The gap to hotPercent keeps a pod from being pushed off again.
	warmPercent = 80
)

// PlanRebalance plans moves that repair sites and latency bounds, relieve overloaded nodes, and bring pods closer to their peers and
// clients. No step breaks a hard rule of any pod, and only a repair lowers the sum of the preferences. It is deterministic.
func PlanRebalance(v View, r RebalanceRequest) RebalancePlan {
	m := newRebalanceMesh(v, r)
	p := m.problem()
	p.MinGain, p.Hot, p.Warm, p.Direct = cmp.Or(r.MinGain, defaultMinGain), hotPercent/100.0, warmPercent/100.0, r.direct
	p.MaxSet, p.MaxMoves, p.MaxBytes = MaxGroup, cmp.Or(r.MaxMoves, math.MaxInt), cmp.Or(r.MaxBytes, math.MaxInt64)
	at := make([]int, len(p.Pods))
	for i, pod := range p.Pods {
		at[i] = pod.Node
	}
	plan := RebalancePlan{Before: m.cost(m.flows, at)}
	for _, step := range score.Solve(p) {
		plan.Steps = append(plan.Steps, m.replay(step, at))
	}
	plan.After, plan.Truncated = m.cost(m.flows, at), !m.Spend(0)
	for i, pod := range m.pods {
		if m.selects(pod) && m.Misplaced(i) {
			plan.Unrepaired = append(plan.Unrepaired, Stranded{pod.Name, pod.Node + ": " + strings.Join(m.judgePolicy(i).against, ", ")})
		}
	}
	return plan
}

// replay describes a step, and applies it to at, which holds the node of each pod.
func (m *rebalanceMesh) replay(step score.Step, at []int) RebalanceStep {
	reasons := [...]string{score.Latency: ReasonLatency, score.Rule: ReasonRule, score.Load: ReasonLoad, score.Room: ReasonRoom}
	out := RebalanceStep{Reason: reasons[step.Reason], Gain: step.Gain}
	sent := map[int]int64{} // by source zone: its moves share a link
	for _, move := range step.Moves {
		out.CrossSiteSaved += m.cost(m.flowsOf[move.Pod], at).CrossSiteBytes
		at[move.Pod] = move.To
		out.CrossSiteSaved -= m.cost(m.flowsOf[move.Pod], at).CrossSiteBytes

		pod, from, to := m.pods[move.Pod], m.nodes[move.From].Name, m.nodes[move.To].Name
		bytes := m.Measured.Use[pod.Name].stateBytes()
		out.Moves = append(out.Moves, RebalanceMove{pod.Name, pod.UID, from, to, bytes, m.Measured.moveTime(bytes, from, to)})
		sent[m.zoneOf[move.From]] += bytes
		out.Bytes += bytes
		out.Duration = max(out.Duration, m.Measured.moveTime(sent[m.zoneOf[move.From]], from, to))
	}
	return out
}

func (m *rebalanceMesh) cost(flows []flow, at []int) (c NetworkCost) {
	roundTrips := 0.0
	for _, f := range flows {
		a, b := at[f.A], at[f.B]
		if rtt := m.RTT(m.zoneOf[a], m.zoneOf[b]); !math.IsNaN(rtt) {
			c.Delay += f.RoundTrips * rtt
			roundTrips += f.RoundTrips
		}
		if m.nodes[a].Site != m.nodes[b].Site {
			c.CrossSiteBytes += f.bytes
		}
	}
	if roundTrips > 0 {
		c.MeanRTT = time.Duration(c.Delay / roundTrips * float64(time.Millisecond))
	}
	return c
}

// CheckStep returns an error if a planned step is no longer possible, or would now break a hard rule.
func CheckStep(v View, r RebalanceRequest, step RebalanceStep) error {
	planned := map[string]string{}
	for _, move := range step.Moves {
		planned[move.UID] = move.To
	}
	m := newRebalanceMesh(v, r)
	var moves []score.Move
	for _, move := range step.Moves {
		pod, exists := v.PodByUID(move.UID)
		to, known := m.nodeIndex[move.To]
		switch {
		case !exists || pod.Node != move.From:
			return fmt.Errorf("pod %s is no longer at %s", move.Pod, move.From)
		case !m.movable(pod):
			return fmt.Errorf("pod %s can't move now: it is stopped, moving or no longer selected, or its node is not ready", pod.Name)
		case !known:
			return errors.New(unknownNode(move.To))
		case m.nodes[to].Alarmed():
			return fmt.Errorf("node %s has an alarm", move.To)
		}
		if d := Schedule(v, Request{Pod: &pod, To: move.To, Ready: r.Ready, Planned: planned, Measured: r.Measured}); d.Node == "" {
			return fmt.Errorf("pod %s no longer fits%s", pod.Name, d.reasons())
		}
		moves = append(moves, score.Move{Pod: m.podIndex[pod.Name], From: m.nodeIndex[pod.Node], To: to})
	}
	for _, move := range moves {
		if !m.keepsApart(move.Pod, moves)(m.nodes[move.To]) {
			return fmt.Errorf("pod %s would join another replica of its workload at %s", m.pods[move.Pod].Name, m.nodes[move.To].Site)
		}
	}
	if _, broken := m.judgeStep(moves); broken != "" {
		return errors.New(broken)
	}
	return nil
}
