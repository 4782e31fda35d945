// Package tracing reports each move as one OpenTelemetry trace, and relates log lines to running moves.
//
// While a move runs, both ends only note times. Each makes and sends its spans when its part has ended, so a collector can't slow
// the move. The ends derive the trace's ID and their common parent span from the move's ID; see package traceid.
package tracing

import (
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/internal/logs"
)

// Node describes the agent that spans come from.
type Node struct{ Name, Site, Version string }

// Tracer observes the outgoing and incoming moves of a node.
type Tracer struct {
	exporter *exporter // nil if traces are off

	mu      sync.Mutex
	running []*recording // oldest first
}

// Open returns a tracer that the OTEL_ environment variables configure. Invalid ones are logged and turn traces off, because they
// must not keep a node from running its pods.
func Open(node Node, log *slog.Logger) *Tracer {
	s, err := readSettings(os.Getenv)
	if err != nil {
		log.Error("traces are off; correct the variable and restart the agent", "err", err)
	}
	if s == nil {
		return &Tracer{}
	}
	log.Info("sending traces", "collector", s.endpoint.Host, "protocol", s.protocol)
	return &Tracer{exporter: startExporter(node, newClient(s, node.Version), log.With("collector", s.endpoint.Host))}
}

// Close sends the traces of the moves that have ended. It waits for at most closeTimeout, and drops the rest.
func (t *Tracer) Close() error {
	if t.exporter != nil {
		t.exporter.close()
	}
	return nil
}

// Logger returns a logger that names the move and its trace in each line about a pod that is moving. It does so even if traces
// are off.
func (t *Tracer) Logger(log *slog.Logger) *slog.Logger { return logs.WithMoves(log, t.moveOf) }

// moveOf returns the ID of the newest running move of the pod with that name or UID, or "".
func (t *Tracer) moveOf(pod string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range slices.Backward(t.running) {
		if r.pod == pod || r.uid == pod {
			return r.move
		}
	}
	return ""
}

func (t *Tracer) begin(r *recording) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running = append(t.running, r)
}

// end takes over a recording, which must not change any more.
func (t *Tracer) end(r *recording) {
	t.mu.Lock()
	t.running = slices.DeleteFunc(t.running, func(other *recording) bool { return other == r })
	t.mu.Unlock()
	if t.exporter != nil {
		t.exporter.enqueue(r)
	}
}
