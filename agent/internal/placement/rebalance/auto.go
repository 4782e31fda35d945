package rebalance

import (
	"context"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// checksPerSustain is how many plans in a row must agree on a move.
const checksPerSustain = 10

// Run moves the pods that opt in while this node is the coordinator, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	if !s.Config.Auto {
		return
	}
	interval := max(time.Second, time.Duration(s.Config.Sustain)/checksPerSustain)
	task.Loop{Every: interval, Rest: interval, Failed: task.LogOnce(s.Log.Info, "skipping a round of rebalancing")}.Run(ctx, s.tick)
}

func (s *Service) tick(ctx context.Context) error {
	auto := s.auto
	s.auto = nil // a gain has not lasted if it went unobserved for a round
	if !s.onDuty() {
		return nil
	}
	v, err := s.View(ctx)
	if err != nil || !anyOptsIn(v) {
		return err
	}
	if c := s.Config; auto == nil {
		auto = &state.AutoRebalancer{
			Persist: time.Duration(c.Sustain), Cooldown: time.Duration(c.Cooldown), MovesPerHour: int(c.MovesPerHour), BytesPerHour: int64(c.BytesPerHour),
		}
	}
	s.auto = auto
	sel := selection{matches: optsIn, failed: map[string]bool{}}
	steps := auto.Decide(v, s.request(v, sel, s.Measure(ctx)), history(v), time.Now())
	if len(steps) == 0 {
		return nil
	}
	return s.exclusively(ctx, func(ctx context.Context) error {
		for step := range slices.Chunk(steps, 1) {
			if !s.mayAct() || !s.takeSteps(ctx, sel, step, &droverv1.RebalanceReport{}, func(*droverv1.RebalanceProgress) {}) {
				break
			}
		}
		return nil
	})
}

// onDuty reports whether a round could lead to a move. It asks no other node, which keeps an idle mesh quiet.
func (s *Service) onDuty() bool {
	v := s.Proposer.View()
	hasKubelet := func(n state.Node) bool { return n.Kubernetes != nil } // its pods are committed only from their first move on
	return v.FeatureLevel() >= state.LevelPlacement && s.running.Load() == nil && s.mayAct() && (anyOptsIn(v) || slices.ContainsFunc(v.Nodes(), hasKubelet))
}

// mayAct is false during a drill, whose faults distort the measurements.
func (s *Service) mayAct() bool {
	return cluster.Coordinator(s.Proposer.View(), s.Readiness()) == s.Node && s.RunningDrill() == nil
}

func optsIn(v state.View, p state.Pod) bool { return v.Policy(p.Name).Rebalance }

func anyOptsIn(v state.View) bool {
	return slices.ContainsFunc(v.Pods(), func(p state.Pod) bool { return optsIn(v, p) })
}

func history(v state.View) (past []state.PastMove) {
	for _, m := range v.Rebalanced() {
		if time.Until(m.At) > time.Hour { // a wrong clock has dated it, and it would use up the budget until then
			continue
		}
		if m.Failed { // the next attempt then counts as a return, so a pod that can't move is tried less and less often
			m.From = m.To
		}
		past = append(past, state.PastMove{UID: m.UID, From: m.From, To: m.To, At: m.At, Bytes: m.Bytes})
	}
	return past
}
