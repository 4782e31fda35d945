package controller

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

// progress builds the status of a Migration from the events of its move. It implements [api.Progress].
type progress struct {
	migration *v1alpha1.Migration
	view      func() state.View
	changed   chan struct{}

	mu     sync.Mutex
	status v1alpha1.MigrationStatus
}

func newProgress(m *v1alpha1.Migration, view func() state.View) *progress {
	return &progress{migration: m, view: view, changed: make(chan struct{}, 1), status: *m.Status.DeepCopy()}
}

func (p *progress) snapshot() v1alpha1.MigrationStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return *p.status.DeepCopy()
}

// paused reports whether the pod is frozen, or about to be.
func (p *progress) paused() bool {
	return slices.Contains([]string{"freeze", "final", "restore", "activate"}, p.snapshot().Step)
}

func (p *progress) update(change func(*v1alpha1.MigrationStatus)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.status)
	p.touch()
}

// touch signals that the status has to be written.
func (p *progress) touch() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

func (p *progress) begin(message string) {
	p.update(func(s *v1alpha1.MigrationStatus) { setPhase(s, v1alpha1.Running, v1alpha1.ReasonStarted, message) })
}

// Started records the target. A move that starts again repeats its steps.
func (p *progress) Started(m api.Move) {
	p.update(func(s *v1alpha1.MigrationStatus) { s.Target, s.Mode, s.Steps = placeOf(p.view(), m.To), m.Mode, nil })
}

// Event records the latest state of a step.
func (p *progress) Event(e api.Event) {
	step := v1alpha1.Step{
		Name: e.Step, State: string(e.State), Node: placeOf(p.view(), e.Node).String(), Duration: duration(e.MS),
		BytesDone: e.BytesDone, BytesTotal: e.BytesTotal, Note: clip(note(e)),
	}
	p.update(func(s *v1alpha1.MigrationStatus) {
		addWarnings(s, e.Warnings.List())
		if e.State == api.StepStarted || e.State == api.StepProgress {
			s.Step = e.Step
		}
		undone := e.State == api.StepUndone // listed after the step itself
		i := slices.IndexFunc(s.Steps, func(o v1alpha1.Step) bool { return o.Name == e.Step && undone == (o.State == string(api.StepUndone)) })
		if i >= 0 {
			s.Steps[i] = step
		} else if len(s.Steps) < maxItems {
			s.Steps = append(s.Steps, step)
		}
	})
}

// note describes an event without its warnings, which the status lists apart.
func note(e api.Event) string {
	switch {
	case e.Round != nil:
		return fmt.Sprintf("round %d sent %s: %s", e.Round.Number, units.Size(e.Round.Bytes), e.Round.Why)
	case e.CPUPct > 0:
		return fmt.Sprintf("the pod gets %.0f %% of its previous CPU time", e.CPUPct)
	case e.Remaining > 0:
		return fmt.Sprintf("%d pages remain; the pod needs both nodes until then", e.Remaining)
	}
	return strings.TrimSuffix(strings.TrimSuffix(e.Note, strings.Join(e.Warnings.List(), "; ")), "; ")
}

func (p *progress) succeed(r api.Report) {
	p.update(func(s *v1alpha1.MigrationStatus) {
		view := p.view()
		s.Target, s.Mode = placeOf(view, r.To), r.Mode
		if r.TotalMS > 0 { // an agent that has restarted may know only the outcome
			s.Cost = &v1alpha1.Cost{Downtime: duration(r.DowntimeMS), Duration: duration(r.TotalMS), BytesSent: r.BytesSent, Rounds: int32(r.Rounds)}
		}
		addWarnings(s, r.Warnings.List())
		setMoved(s, p.migration, view)
	})
}

// forecast records the result of a dry run.
func (p *progress) forecast(r api.Preflight) {
	p.update(func(s *v1alpha1.MigrationStatus) {
		s.Target = placeOf(p.view(), r.To)
		addWarnings(s, r.Warnings)
		if len(r.Refusals) > 0 {
			setError(s, &api.Error{Code: api.FailedPrecondition, Why: "it can't move to " + s.Target.String(), Refusals: r.Refusals})
			return
		}
		if f := r.Forecast; f != nil {
			s.Mode = f.Mode
			s.Estimate = &v1alpha1.Cost{Downtime: duration(f.DowntimeMS), Duration: duration(f.TotalMS), BytesSent: f.Bytes, Rounds: int32(f.Rounds)}
			if !f.Converges && f.Why != "" && f.Rounds > 0 {
				addWarnings(s, []string{f.Why})
			}
		}
		setPhase(s, v1alpha1.Feasible, v1alpha1.ReasonCanMove, p.migration.Spec.Pod+" can move to "+s.Target.String())
	})
}

// fail records the error of a move. cause is why it was cancelled, or nil.
func (p *progress) fail(e *api.Error, cause error) {
	p.update(func(s *v1alpha1.MigrationStatus) {
		setError(s, e)
		switch {
		case cause == nil || e.Code == api.Internal || e.Code == api.Unavailable: // the rollback is not certain
		case errors.Is(cause, errPodDeleted):
			s.Fix = ""
			setPhase(s, v1alpha1.Cancelled, v1alpha1.ReasonPodDeleted, cause.Error())
		case e.Code == api.Aborted:
			setPhase(s, v1alpha1.Cancelled, v1alpha1.ReasonCancelled, s.Message)
		default:
			s.Fix = ""
			setPhase(s, v1alpha1.Cancelled, v1alpha1.ReasonCancelled, cancelledEarly)
		}
	})
}

const cancelledEarly = "it was cancelled before anything had changed"

func addWarnings(s *v1alpha1.MigrationStatus, warnings []string) {
	for _, w := range warnings {
		if w = clip(w); len(s.Warnings) < maxItems && !slices.Contains(s.Warnings, w) {
			s.Warnings = append(s.Warnings, w)
		}
	}
}

// duration converts milliseconds, and rounds so that the result reads well in a column.
func duration(ms float64) metav1.Duration {
	d := time.Duration(ms * float64(time.Millisecond))
	if d < 10*time.Millisecond {
		return metav1.Duration{Duration: d.Round(100 * time.Microsecond)}
	}
	return metav1.Duration{Duration: d.Round(time.Millisecond)}
}
