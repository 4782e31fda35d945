package tracing

import (
	"cmp"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/internal/traceid"
)

// outgoing records a move at its source.
type outgoing struct {
	recording
	tracer  *Tracer
	step    *span // the latest; nil before the first
	waiting bool  // the previous progress event had a note
}

// ObserveMove implements [observe.Observer]. The first attempt of a move is the root of its trace, and retries are its children.
func (t *Tracer) ObserveMove(m observe.Move) observe.Recorder {
	o := &outgoing{tracer: t, recording: recording{
		move: m.ID, pod: m.Pod, uid: m.UID, top: span{name: "move", start: m.Started, attrs: describe(m.ID, m.Pod, m.From, m.To, m.Mode)},
	}}
	switch first := traceid.FirstAttempt(m.ID); {
	case m.Recovered: // the earlier agent has sent the attempt's span, unless it crashed
		o.top.name, o.parent = "recover", traceid.Span(m.ID)
	case m.ID != first:
		o.top.name, o.id, o.parent = "retry", traceid.Span(m.ID), traceid.Span(first)
	default:
		o.id = traceid.Span(m.ID)
	}
	t.begin(&o.recording)
	return o
}

// Event implements [observe.Recorder].
func (o *outgoing) Event(e api.Event) {
	now := time.Now()
	if e.State == api.StepStarted {
		o.step, o.waiting = o.top.child(e.Step, now), false
		o.step.set(attribute.String("drover.step.node", e.Node))
		return
	}
	if o.step == nil {
		return
	}
	switch e.State {
	case api.StepProgress:
		o.progress(e, now)
	case api.StepDone, api.StepFailed:
		o.step.end = now
		o.step.set(attribute.Int64("drover.sent_bytes", e.BytesDone))
		if e.State == api.StepFailed {
			o.step.failure = cmp.Or(clean(e.Note), "failed")
		} else if e.Note != "" {
			o.step.set(attribute.String("drover.note", clean(e.Note)))
		}
	case api.StepUndone:
		o.top.notes = append(o.top.notes, note{now, clean(e.Note)})
	}
}

// progress records rounds and changes of the throttle. A wait for the link is reported four times a second, and noted once.
func (o *outgoing) progress(e api.Event, now time.Time) {
	if r := e.Round; r != nil {
		if o.admit() {
			round := o.step.child("round", now.Add(-time.Duration(r.MS*float64(time.Millisecond))))
			round.end = now
			round.set(
				attribute.Int("drover.round.number", r.Number), attribute.Int64("drover.round.pages", r.Pages), attribute.Int64("drover.sent_bytes", r.Bytes),
				attribute.Float64("drover.round.dirty_rate", r.DirtyRate), attribute.Float64("drover.round.link_rate", r.LinkRate),
				attribute.String("drover.round.next", r.Next), attribute.String("drover.note", clean(r.Why)),
			)
		}
		return
	}
	if e.Note != "" && (e.CPUPct > 0 || !o.waiting) && o.admit() {
		o.step.notes = append(o.step.notes, note{now, clean(e.Note)})
	}
	o.waiting = e.Note != "" && e.CPUPct == 0
}

// End implements [observe.Recorder].
func (o *outgoing) End(result observe.Result) {
	o.top.end = time.Now()
	o.top.set(attribute.String("drover.move.outcome", string(result.Outcome)))
	if result.Err != nil {
		o.top.failure = clean(result.Err.Error())
	}
	if r := result.Report; r != nil {
		o.top.set(
			attribute.String("drover.move.mode", r.Mode), // preflight may have changed it
			attribute.Float64("drover.move.downtime_ms", r.DowntimeMS), attribute.Int("drover.move.rounds", r.Rounds),
			attribute.Int64("drover.sent_bytes", r.BytesSent), attribute.Int64("drover.move.frozen_bytes", r.FrozenBytes),
			attribute.Int64("drover.move.memory_bytes", r.MemoryBytes), attribute.Float64("drover.move.throttled_ms", r.ThrottledMS),
		)
	}
	o.tracer.end(&o.recording)
}
