package tracing

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	// maxQueued is how many moves may wait for the collector. Later ones are dropped.
	maxQueued = 128
	// maxBatch is the number of spans from which no further move is added to a request. Collectors accept 4 MiB by default.
	maxBatch = 512
	// A request that fails for a temporary reason is repeated after firstRetry, then after twice that, and so on up to lastRetry.
	firstRetry, lastRetry = time.Second, 16 * time.Second
	// closeTimeout is how long a collector can delay the agent's shutdown.
	closeTimeout = time.Second
)

// exporter sends finished recordings in the background. The SDK's batch processor would not do: its timer can fire while the next
// pod is frozen, it reports each failure to a global handler, and its goroutine outlives a shutdown that times out.
type exporter struct {
	converter *converter
	otlp      *otlptrace.Exporter
	log       *slog.Logger
	queue     chan *recording
	dropped   atomic.Int64 // moves, since that was last logged
	lostSpans int          // of those moves, the ones that were sent in vain
	notBefore time.Time    // as the collector has asked
	failing   bool         // the previous request failed

	stop  context.CancelFunc // ends the waits for a move and for a retry
	abort context.CancelFunc // ends requests
	done  chan struct{}
}

func startExporter(node Node, client otlptrace.Client, log *slog.Logger) *exporter {
	e := &exporter{
		converter: newConverter(node), otlp: otlptrace.NewUnstarted(client), log: log,
		queue: make(chan *recording, maxQueued), done: make(chan struct{}),
	}
	var open, requests context.Context
	open, e.stop = context.WithCancel(context.Background())
	requests, e.abort = context.WithCancel(context.Background())
	go e.run(open, requests)
	return e
}

// enqueue never blocks.
func (e *exporter) enqueue(r *recording) {
	select {
	case e.queue <- r:
	default:
		e.dropped.Add(1)
	}
}

func (e *exporter) close() {
	e.stop()
	defer e.abort()
	defer time.AfterFunc(closeTimeout, e.abort).Stop()
	<-e.done
}

func (e *exporter) run(open, requests context.Context) {
	defer close(e.done)
	for requests.Err() == nil && (open.Err() == nil || len(e.queue) > 0) {
		select {
		case <-open.Done():
		case r := <-e.queue:
			spans, moves := e.converter.convert(requests, r), int64(1)
			for ; len(spans) < maxBatch && len(e.queue) > 0; moves++ {
				spans = append(spans, e.converter.convert(requests, <-e.queue)...)
			}
			if len(spans) > 0 && !e.send(open, requests, spans) {
				e.dropped.Add(moves)
			}
		}
	}
}

// send reports whether the collector has accepted all spans. It logs once when requests start to fail, and once when that ends.
func (e *exporter) send(open, requests context.Context, spans []sdk.ReadOnlySpan) bool {
	for wait := firstRetry; ; wait *= 2 {
		if pause := time.Until(e.notBefore); pause > 0 && !task.Sleep(open, pause) {
			return false
		}
		err := e.otlp.ExportSpans(requests, spans)
		if err == nil {
			if dropped := e.dropped.Swap(0); e.failing || dropped > 0 {
				e.log.Info("the collector accepts traces again", "dropped_moves", dropped, "dropped_spans", e.lostSpans)
			}
			e.failing, e.lostSpans = false, 0
			return true
		}
		if !e.failing {
			e.log.Warn("could not send traces; moves are not affected, but their traces may be lost", "err", err)
		}
		e.failing = true
		if throttled, ok := errors.AsType[throttledError](err); ok {
			e.notBefore = time.Now().Add(min(throttled.wait, maxThrottle))
		}
		if errors.Is(err, errRejected) || wait > lastRetry || !task.Sleep(open, wait) {
			lost := uint64(len(spans))
			if partial, ok := errors.AsType[partialError](err); ok {
				lost = min(lost, partial.rejected)
			}
			e.lostSpans += int(lost)
			return false
		}
	}
}
