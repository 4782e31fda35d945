package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

// action is what a step does to the mesh, apart from its faults.
type action struct {
	agent    func() Agent // of the source; in a lab, its client changes with a reboot
	pod      api.Pod      // before the step
	step     Step
	journal  *journal
	uncordon bool // the step cordons a node that was not cordoned
	result   report.Step
	group    string     // its ID, if the step moves one
	moves    []api.Move // of the group's members
}

// do returns when the action is over, or the agent that reports on it is gone.
func (a *action) do(ctx context.Context) error {
	spec := a.step.spec
	switch {
	case len(a.step.With) > 0:
		return a.moveGroup(ctx)
	case spec.Move != nil:
		// The move must outlast this call, since a fault may kill the agent that relays it.
		moved, err := a.agent().Migrate(ctx, a.pod.Name, a.step.Target, api.MoveOptions{Mode: spec.Move.Mode, Handover: spec.Move.Handover, Outlast: true}, moveProgress{a})
		a.result.PauseMS = moved.DowntimeMS
		return err
	case spec.Evacuate != nil:
		return a.awaitEvacuation(ctx)
	case spec.Drain != nil:
		drained, err := a.agent().DrainNode(ctx, a.step.drained, api.DrainOptions{To: a.step.Target}, drainProgress{moveProgress{a}})
		for _, p := range drained.Pods {
			if p.Report == nil && drained.Stayed() > 0 {
				return fmt.Errorf("%s stayed on %s: %s", p.Pod, p.From, p.Reason)
			}
		}
		return err
	}
	task.Sleep(ctx, spec.Wait)
	return ctx.Err()
}

// awaitEvacuation waits until the pod has left its node, or the faults have ended. A lab can end one late.
func (a *action) awaitEvacuation(ctx context.Context) error {
	var within time.Duration
	for _, f := range a.step.spec.Faults {
		within = max(within, f.After+f.For)
	}
	due, left := time.Now().Add(within), false
	poll(ctx, within+healTimeout, func(ctx context.Context) bool {
		pod, err := a.agent().GetPod(ctx, a.pod.Name)
		a.result.Migration = cmp.Or(pod.Migration, a.result.Migration)
		left = err == nil && pod.Node != a.pod.Node && pod.Migration == ""
		return left || time.Now().After(due) && !slices.ContainsFunc(a.step.Faults, a.remainsInLab)
	})
	switch {
	case left:
		return nil
	case a.result.Migration != "":
		return fmt.Errorf("the move %s was not complete when the faults ended", a.result.Migration)
	}
	return errors.New("the mesh did not move the pod: it needs the annotation drover.dev/evacuate: auto, and its node an urgent alarm")
}

func (a *action) remainsInLab(f Fault) bool {
	return f.byLab && !a.journal.all([]Fault{f}, gone)
}

// awaitMove waits for the end of a move whose progress is no longer reported.
func (a *action) awaitMove(ctx context.Context, within time.Duration) {
	for moving := true; moving; {
		answered := poll(ctx, within, func(ctx context.Context) bool {
			pod, err := a.agent().GetPod(ctx, a.pod.Name)
			moving, a.result.Migration = pod.Migration != "", cmp.Or(pod.Migration, a.result.Migration)
			return err == nil
		})
		moving = moving && answered && task.Sleep(ctx, pollInterval)
	}
	a.result.Ended = time.Now()
}

// retried reports whether the source starts an interrupted move again. Between two attempts the mesh looks settled.
func (a *action) retried(ctx context.Context) bool {
	return poll(ctx, recoveryTime, func(ctx context.Context) bool {
		pod, err := a.agent().GetPod(ctx, a.pod.Name)
		return err == nil && (pod.Migration != "" || pod.Node != a.step.Source)
	})
}

// outcome returns why the action did not succeed. If its answer was lost, the mesh's records say how it ended.
func (a *action) outcome(ctx context.Context, err error, pod api.Pod) error {
	if a.step.spec.Failover != nil && pod.Node == a.pod.Node {
		return errors.New("no other node took the pod over")
	}
	if !unavailable(err) || a.result.Migration == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	move, _ := a.agent().GetMigration(ctx, a.result.Migration) // it only adds detail
	if move.Report != nil {
		a.result.PauseMS = move.Report.DowntimeMS
	}
	if pod.Node == a.step.Target && (pod.Origin == nil || pod.Origin.Epoch <= a.pod.Epoch) {
		return nil
	}
	return errors.New(cmp.Or(move.Reason, err.Error()))
}

// cancel rolls back the moves of a step that was stopped. A move that is too far along finishes.
func (a *action) cancel(ctx context.Context) {
	if a.step.drained != "" {
		poll(ctx, 2*askTimeout, func(ctx context.Context) bool { return !unavailable(a.agent().CancelDrain(ctx, a.step.drained)) })
	}
	if a.step.Target != "" {
		poll(ctx, 2*askTimeout, func(ctx context.Context) bool {
			_, err := a.agent().CancelMigration(ctx, a.pod.Name)
			return !unavailable(err)
		})
	}
}

// restore lifts the cordon of a drain.
func (a *action) restore(ctx context.Context) error {
	a.uncordon = a.uncordon && !poll(ctx, healTimeout, func(ctx context.Context) bool {
		_, err := a.agent().CordonNode(ctx, a.step.drained, false)
		return err == nil
	})
	if a.uncordon {
		return fmt.Errorf("%s is still cordoned: run drover node uncordon %[1]s", a.step.drained)
	}
	return nil
}

// moveProgress notes the id of the pod's move.
type moveProgress struct{ action *action }

func (p moveProgress) Started(m api.Move) {
	if m.Pod == p.action.pod.Name {
		p.action.result.Migration = m.ID
	}
}

func (moveProgress) Event(api.Event) {}

type drainProgress struct{ moveProgress }

func (drainProgress) Planned([]string)        {}
func (drainProgress) Event(string, api.Event) {}

func (p drainProgress) Ended(d api.DrainedPod) {
	if d.Pod == p.action.pod.Name && d.Report != nil {
		p.action.result.PauseMS = d.Report.DowntimeMS
	}
}
