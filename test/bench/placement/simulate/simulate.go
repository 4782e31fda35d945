// Package simulate compares drover's planner with other strategies of placement on a generated mesh.
package simulate

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/drover-mesh/drover/state"
)

// The largest mesh, and the largest whose optimum is computed.
const (
	maxNodes, maxPods     = 5000, 50_000
	exactNodes, exactPods = 6, 12
)

// Options describe the mesh. The same options give the same placements.
type Options struct {
	RTT         Matrix
	Nodes, Pods int
	// Spare is the share of all capacity that is free.
	Spare float64
	Seed  uint64
}

// Validate checks all but the matrix, and names the flag that is wrong.
func (o Options) Validate() error {
	switch {
	case o.Nodes < 2 || o.Nodes > maxNodes:
		return fmt.Errorf("--nodes %d: want 2 to %d", o.Nodes, maxNodes)
	case o.Pods < 1 || o.Pods > maxPods:
		return fmt.Errorf("--pods %d: want 1 to %d", o.Pods, maxPods)
	case o.Spare >= 0 && o.Spare <= 0.9:
		return nil
	}
	return fmt.Errorf("--spare %g: want a share from 0 to 0.9", o.Spare)
}

// A Result compares the strategies.
type Result struct {
	Sites int    `json:"sites"`
	Nodes int    `json:"nodes"`
	Pods  int    `json:"pods"`
	Seed  uint64 `json:"seed"`
	// PlanMS is how long drover's planner took. Truncated means that it reached its limit of work.
	PlanMS     float64    `json:"plan_ms"`
	Truncated  bool       `json:"truncated"`
	Strategies []Strategy `json:"strategies"`
	// RedeployMS is the mean latency if all pods are deleted and then placed greedily.
	RedeployMS float64 `json:"redeploy_latency_ms"`
	// OptimumMS is the lowest possible mean latency. It is nil unless the mesh is small.
	OptimumMS *float64 `json:"optimum_latency_ms,omitempty"`
}

// A Strategy is the outcome of one way to place pods.
type Strategy struct {
	Name string `json:"name"`
	// MeanLatencyMS is the sum of the round trips of all calls of the average request.
	MeanLatencyMS float64 `json:"mean_latency_ms"`
	// CrossSiteBytes is per second.
	CrossSiteBytes int64 `json:"cross_site_bytes"`
	// Moves counts from the placement of spread.
	Moves int `json:"moves"`
}

// Run simulates a mesh. The options must be valid.
func Run(o Options) (Result, error) {
	rng := rand.New(rand.NewPCG(o.Seed, 0))
	w := newWorld(o, rng)
	start := w.spread(rng)
	view, err := w.view(start)
	if err != nil {
		return Result{}, err
	}
	request := state.RebalanceRequest{Measured: w.measurements()}
	began := time.Now()
	plan := state.PlanRebalance(view, request)
	r := Result{
		Sites: min(len(o.RTT), o.Nodes), Nodes: o.Nodes, Pods: o.Pods, Seed: o.Seed,
		PlanMS: float64(time.Since(began).Microseconds()) / 1000, Truncated: plan.Truncated,
	}
	planned, moves, err := w.follow(plan, start)
	if err != nil {
		return Result{}, err
	}
	greedy, greedyMoves := w.greedy(start)
	r.Strategies = []Strategy{w.judge("spread", start, 0), w.judge("greedy-affinity", greedy, greedyMoves), w.judge("drover", planned, moves)}
	r.RedeployMS = w.judge("", w.redeploy(), 0).MeanLatencyMS
	if o.Nodes <= exactNodes && o.Pods <= exactPods {
		optimum := w.optimum()
		r.OptimumMS = &optimum
	}
	return r, nil
}

const (
	slotCPU  = 500
	podState = 64 << 20
)

// index reverses the naming of nodes and pods by their numbers.
func index(name string) int {
	i, _ := strconv.Atoi(name)
	return i
}

func (w *world) view(at []int) (state.View, error) {
	m := state.New()
	commands := []state.Command{state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}}
	for node, site := range w.site {
		capacity := state.Resources{CPU: max(1, slotCPU*int64(w.slots[node]))} // 0 would be unlimited
		commands = append(commands, state.RegisterNode{Node: state.Node{Name: strconv.Itoa(node), Site: fmt.Sprint("site", site), Capacity: capacity}})
	}
	for _, c := range commands {
		if r := m.Apply(c); !r.OK {
			return state.View{}, fmt.Errorf("building the mesh: %s", r.Reason)
		}
	}
	v, addr := m.View(), m.View().PodCIDR().Addr()
	for pod, node := range at {
		name := strconv.Itoa(pod)
		addr = addr.Next()
		v = v.WithPod(state.Pod{Name: name, UID: name, Addr: addr, Node: strconv.Itoa(node), Needs: state.Needs{CPU: slotCPU}, Manifest: json.RawMessage("{}")})
	}
	return v, nil
}

func (w *world) measurements() state.Measurements {
	m := state.Measurements{Use: map[string]state.Use{}, RTT: func(a, b string) (time.Duration, bool) {
		return time.Duration(w.between(index(a), index(b)) * float64(time.Millisecond)), true
	}}
	for pod, links := range w.links {
		m.Use[strconv.Itoa(pod)] = state.Use{Peak: state.Resources{CPU: slotCPU / 2}, State: podState}
		for _, l := range links {
			t := state.Traffic{Pod: strconv.Itoa(pod), Packets: 2 * l.calls, Bytes: callBytes * l.calls}
			if l.peer < 0 {
				t.Via = strconv.Itoa(l.via)
			} else {
				t.Peer = strconv.Itoa(l.peer)
			}
			if l.peer < pod {
				m.Traffic = append(m.Traffic, t)
			}
		}
	}
	return m
}

// follow carries out a plan. As in a real mesh, a pod takes a slot at both ends until its step is over.
func (w *world) follow(plan state.RebalancePlan, start []int) (at []int, moves int, err error) {
	at, free := slices.Clone(start), w.free(start)
	for i, step := range plan.Steps {
		for _, m := range step.Moves {
			if free[index(m.To)]--; free[index(m.To)] < 0 || at[index(m.Pod)] != index(m.From) {
				return nil, 0, fmt.Errorf("step %d of the plan is impossible: pod %s is not at node %s, or node %s is full", i+1, m.Pod, m.From, m.To)
			}
		}
		for _, m := range step.Moves {
			free[index(m.From)]++
			at[index(m.Pod)], moves = index(m.To), moves+1
		}
	}
	return at, moves, nil
}
