package tracing

import (
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/traceid"
)

// incoming records a move at its target.
type incoming struct {
	tracer *Tracer

	mu        sync.Mutex
	recording *recording // nil after End
}

// ObserveArrival is for [migrate.Config]. The target's spans are below the source's span of the same attempt.
func (t *Tracer) ObserveArrival(p migrate.Plan) migrate.ArrivalRecorder {
	r := &recording{
		move: p.ID, pod: p.Pod.Name, uid: p.Pod.UID, parent: traceid.Span(p.ID),
		top: span{name: "incoming move", kind: trace.SpanKindServer, start: time.Now(), attrs: describe(p.ID, p.Pod.Name, p.Source, p.Target, string(p.Mode))},
	}
	t.begin(r)
	return &incoming{tracer: t, recording: r}
}

// Operation implements [migrate.ArrivalRecorder].
func (in *incoming) Operation(name string, started time.Time, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.recording != nil && in.recording.admit() {
		finish(in.recording.top.child(name, started), err)
	}
}

// End implements [migrate.ArrivalRecorder].
func (in *incoming) End(err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	finish(&in.recording.top, err)
	in.tracer.end(in.recording)
	in.recording = nil
}

func finish(s *span, err error) {
	s.end = time.Now()
	if err != nil {
		s.failure = clean(err.Error())
	}
}
