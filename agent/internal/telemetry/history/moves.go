package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/internal/units"
)

// The revisions of a move's record. The more an account knows, the higher its revision.
const (
	interruptedRevision = iota + 1 // from an agent that stopped during the move
	recoveredRevision              // from the next agent
	committedRevision              // from the mesh's record
	completeRevision               // from the agent that saw all of it
)

// The limits of a move's record.
const (
	maxRounds   = 64
	maxWarnings = 16
	maxRefusals = 16
)

// ObserveMove implements [observe.Observer].
func (s *Service) ObserveMove(m observe.Move) observe.Recorder {
	r := &moveRecorder{s: s, move: m, release: func() {}}
	if !m.Recovered {
		r.emit(events.Normal, "MoveStarted", fmt.Sprintf("moving from %s to %s as %s, in %s mode", m.From, m.To, m.ID, m.Mode))
	}
	return r
}

// moveRecorder turns one move into events, and into a record when it ends.
type moveRecorder struct {
	s        *Service
	move     observe.Move
	emitted  int
	steps    []*droverv1.TimedStep
	rounds   []api.Round
	warnings []string
	release  func() // ends the hold on the log's I/O
}

func (r *moveRecorder) emit(eventType, reason, message string) {
	m := r.move
	r.emitted++
	r.s.Events.AddEvent(m.From, &droverv1.Event{
		Id: fmt.Sprintf("%s/%s/%d", m.From, m.ID, r.emitted), Time: timestamppb.Now(), Type: eventType, Reason: reason,
		Kind: events.KindPod, Name: m.Pod, Node: m.From, OtherNode: m.To, Move: m.ID, Message: message,
	})
}

// Event implements [observe.Recorder].
func (r *moveRecorder) Event(e api.Event) {
	switch e.State {
	case api.StepStarted:
		if e.Step == string(decide.Freeze) {
			r.release()
			r.release = r.s.Events.Hold()
		}
		r.steps = append(r.steps, &droverv1.TimedStep{Name: e.Step, Node: e.Node, State: string(e.State), StartMs: api.Milliseconds(time.Since(r.move.Started))})
	case api.StepProgress:
		if e.Round != nil {
			if len(r.rounds) == maxRounds {
				r.rounds = slices.Delete(r.rounds, 1, 2)
			}
			r.rounds = append(r.rounds, *e.Round)
		}
	case api.StepDone, api.StepFailed:
		r.endStep(e)
	case api.StepUndone:
		r.release()
	}
}

func (r *moveRecorder) endStep(e api.Event) {
	if n := len(r.steps); n > 0 && r.steps[n-1].GetName() == e.Step {
		r.steps[n-1].State, r.steps[n-1].Ms = string(e.State), e.MS
	}
	if e.State == api.StepFailed { // the end of the move has the reason
		return
	}
	if e.Step == string(decide.Release) {
		r.release()
	}
	message := fmt.Sprintf("%s on %s took %s", e.Step, e.Node, duration(e.MS))
	warnings := e.Warnings.List()
	if note := strings.TrimSuffix(strings.TrimSuffix(e.Note, strings.Join(warnings, "; ")), "; "); note != "" {
		message += ": " + note
	}
	r.emit(events.Normal, "MoveStep", message)
	for _, warning := range clipAll(warnings) {
		r.emit(events.Warning, "MoveWarning", warning)
	}
	r.warnings = append(r.warnings, warnings...)
}

// End implements [observe.Recorder].
func (r *moveRecorder) End(result observe.Result) {
	defer r.release()
	move := r.move
	account := api.Migration{ID: move.ID, Pod: move.Pod, From: move.From, To: move.To, Epoch: move.Epoch, Phase: api.MigrationAborted, Report: result.Report}
	var refusals []api.Refusal
	if result.Err != nil {
		account.Reason, refusals = result.Err.Why, result.Err.Refusals
	} else {
		account.Phase = api.MigrationDone
	}
	if g, ok := r.s.Quorum.View().Migration(move.ID); ok && (!g.Phase.Open() || result.Outcome == observe.Interrupted) {
		account.Phase = api.MigrationPhase(strings.ToLower(string(g.Phase)))
	}
	account.Warnings = api.JoinWarnings(r.warnings)
	if result.Report != nil {
		account.Warnings = result.Report.Warnings
	}
	m := api.FinishedMoveOf(account, r.rounds, refusals[:min(len(refusals), maxRefusals)])
	m.Mode, m.Outcome, m.Steps, m.Ended = move.Mode, string(result.Outcome), r.steps, timestamppb.Now()
	revision := uint32(recoveredRevision)
	if !move.Recovered {
		m.Started, revision = timestamppb.New(move.Started), completeRevision
	}
	if result.Outcome == observe.Interrupted {
		revision = interruptedRevision
	}
	clipMove(m)
	r.s.Events.AddEvent(move.From, endEvent(m))
	r.s.Events.AddMove(move.From, revision, m)
}

// endEvent says how a move ended.
func endEvent(m *droverv1.FinishedMove) *droverv1.Event {
	e := &droverv1.Event{
		Id: m.GetFrom() + "/" + m.GetId() + "/end", Time: m.GetEnded(), Type: events.Warning,
		Kind: events.KindPod, Name: m.GetPod(), Node: m.GetFrom(), OtherNode: m.GetTo(), Move: m.GetId(),
		Message: fmt.Sprintf("not moved to %s: %s", m.GetTo(), m.GetReason()),
	}
	switch observe.Outcome(m.GetOutcome()) {
	case observe.Succeeded:
		e.Type, e.Reason, e.Message = events.Normal, "MoveSucceeded", "moved to "+m.GetTo()
		if r := m.GetReport(); r.GetAsleep() {
			e.Message += fmt.Sprintf(" in its sleep: total %s, sent %s", duration(r.GetTotalMs()), units.Size(r.GetBytesSent()))
		} else if r != nil {
			e.Message += fmt.Sprintf(": downtime %s, total %s, sent %s", duration(r.GetDowntimeMs()), duration(r.GetTotalMs()), units.Size(r.GetBytesSent()))
		}
	case observe.Refused:
		e.Reason = "MoveRefused"
		for _, r := range m.GetRefusals() {
			if !strings.Contains(e.GetMessage(), r.GetReason()) {
				e.Message += "; " + cmp.Or(r.GetProcess(), r.GetNode()) + ": " + r.GetReason()
			}
		}
	case observe.Cancelled:
		e.Type, e.Reason = events.Normal, "MoveCancelled"
	case observe.Interrupted:
		e.Id, e.Reason = e.GetId()+"-interrupted", "MoveInterrupted"
		e.Message = "the agent stopped during the move to " + m.GetTo() + "; the next agent undoes or continues it"
	case observe.Failed:
		e.Reason = "MoveFailed"
	}
	return e
}

// clipMove limits the texts of a record. They can come from a pod, and need not be UTF-8.
func clipMove(m *droverv1.FinishedMove) {
	m.Reason, m.Warnings = events.Clip(m.GetReason()), clipAll(m.GetWarnings())
	if m.GetReport() != nil {
		m.Report.Warnings, m.Report.Notes = m.GetWarnings(), clipAll(m.GetReport().GetNotes())
	}
	for _, r := range m.GetRefusals() {
		r.Process, r.Reason, r.Cure = events.Clip(r.GetProcess()), events.Clip(r.GetReason()), events.Clip(r.GetCure())
		r.Others = r.GetOthers()[:min(len(r.GetOthers()), maxRefusals)]
	}
}

func clipAll(warnings []string) (clipped []string) {
	for _, warning := range warnings[:min(len(warnings), maxWarnings)] {
		clipped = append(clipped, events.Clip(warning))
	}
	return clipped
}

func duration(ms float64) string {
	switch {
	case ms >= 1000:
		return fmt.Sprintf("%.1f s", ms/1000)
	case ms >= 1:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return fmt.Sprintf("%.1f ms", max(ms, 0.1))
}
