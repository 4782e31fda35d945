package drill

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/check"
)

// addCompanions finds the other pods that a step moves in one group with the drill's pod.
func (p *planner) addCompanions(ctx context.Context, s *Step) error {
	selector := s.spec.Move.With
	if selector == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	home := p.place.Agent(p.place.Home)
	names, err := home.SelectPods(ctx, p.mesh.pod.Namespace, selector)
	if err != nil {
		return err
	}
	for _, pod := range p.mesh.others {
		if !slices.Contains(names, pod.Name) {
			continue
		}
		if err := p.mesh.checkOptedIn(pod.Node); err != nil {
			return err
		}
		s.With, s.companions = append(s.With, pod.Name), append(s.companions, pod)
	}
	if len(s.With) == 0 {
		return refusal("label the pods that move with it, or change move.with", "no other pod in the namespace of %s matches %q", p.mesh.pod.Name, selector)
	}
	return nil
}

func (s Step) groupRequest(pod, to string) api.GroupRequest {
	return api.GroupRequest{Pods: append([]string{pod}, s.With...), To: to, Options: api.MoveOptions{Mode: s.spec.Move.Mode, Handover: s.spec.Move.Handover}}
}

// preflight returns the obstacles to moving the pod and its companions to a node.
func (p *planner) preflight(ctx context.Context, s Step, to, mode string) (refusals []api.Refusal, err error) {
	agent := p.place.Agent(p.mesh.pod.Node)
	if len(s.With) == 0 {
		found, err := agent.Preflight(ctx, p.mesh.pod.Name, to, api.MoveOptions{Mode: mode})
		return found.Refusals, err
	}
	request := s.groupRequest(p.mesh.pod.Name, to)
	request.DryRun = true
	found, err := agent.MigrateGroup(ctx, request, groupProgress{new(action)})
	for _, m := range found.Members {
		if m.Preflight != nil {
			refusals = append(refusals, m.Preflight.Refusals...)
		}
	}
	return refusals, err
}

func (a *action) moveGroup(ctx context.Context) error {
	moved, err := a.agent().MigrateGroup(ctx, a.step.groupRequest(a.pod.Name, a.step.Target), groupProgress{a})
	for _, m := range moved.Members {
		if m.Pod == a.pod.Name && m.Report != nil {
			a.result.PauseMS = m.Report.DowntimeMS
		}
	}
	return err
}

// checkGroup requires that the companions have settled with their state, and that one decision held for all members.
func (r *run) checkGroup(ctx context.Context, a *action) error {
	ctx, cancel := context.WithTimeout(ctx, r.scenario.Checks.SettleWithin)
	defer cancel()
	target := r.target
	for _, target.Pod = range a.step.companions {
		settled := check.Settled(target).Finish(ctx)
		if !settled.Passed {
			return fmt.Errorf("pod %s: %s", target.Pod.Name, settled.Detail)
		}
		r.journal.logf("  %s", settled.Detail)
	}
	var aborted, activated string
	for _, started := range a.moves {
		switch move, err := a.agent().GetMigration(ctx, started.ID); {
		case err != nil && api.AsError(err).Code != api.NotFound:
			return err
		case err != nil, move.Phase == api.MigrationAborted: // a move that was never reserved has no record
			aborted = cmp.Or(aborted, started.Pod)
		default:
			activated = cmp.Or(activated, started.Pod)
		}
	}
	if aborted != "" && activated != "" {
		return fmt.Errorf("the group was split: the move of %s was activated, but that of %s was aborted", activated, aborted)
	}
	return nil
}

// groupProgress notes the moves of all members.
type groupProgress struct{ action *action }

func (groupProgress) Event(string, api.Event) {}

func (p groupProgress) Grouped(plan api.GroupReport) { p.action.group = plan.ID }

func (p groupProgress) Started(m api.Move) {
	moveProgress(p).Started(m)
	if p.action.group != "" { // a pod that moves alone may be aborted and then retried
		p.action.moves = append(p.action.moves, m)
	}
}
