package tracing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

// scripted is a collector whose behaviour a test sets.
type scripted struct {
	*client
	mu       sync.Mutex
	answer   func(context.Context) error
	requests int
}

func (s *scripted) UploadTraces(ctx context.Context, _ []*tracepb.ResourceSpans) error {
	s.mu.Lock()
	s.requests++
	answer := s.answer
	s.mu.Unlock()
	return answer(ctx)
}

// next sets the answer from now on, and returns the number of requests so far.
func (s *scripted) next(err error) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer = func(context.Context) error { return err }
	return s.requests
}

func tracerFor(collector *scripted) (*Tracer, *bytes.Buffer) {
	log := new(bytes.Buffer)
	return &Tracer{exporter: startExporter(Node{}, collector, slog.New(slog.NewTextHandler(log, nil)))}, log
}

func TestAHangingCollectorDelaysNoMoveAndTheShutdownBriefly(t *testing.T) {
	setEnv(t)
	synctest.Test(t, func(t *testing.T) { // which also fails if a goroutine is left
		tracer, log := tracerFor(&scripted{answer: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }})
		start := time.Now()
		for i := range 3 * maxQueued {
			tracer.ObserveMove(moveOf(fmt.Sprint("m-", i))).End(succeeded)
			synctest.Wait()
		}
		require.Zero(t, time.Since(start))
		require.Len(t, tracer.exporter.queue, maxQueued)
		require.Empty(t, tracer.running)
		require.NoError(t, tracer.Close())
		require.Equal(t, closeTimeout, time.Since(start))
		require.Equal(t, 1, strings.Count(log.String(), "\n"))
	})
}

func TestAnOutageIsRetriedAndLoggedOnce(t *testing.T) {
	setEnv(t)
	synctest.Test(t, func(t *testing.T) {
		collector, down := new(scripted), errors.New("connection refused")
		tracer, log := tracerFor(collector)
		move := func(wait time.Duration) {
			tracer.ObserveMove(moveOf("m-a")).End(succeeded)
			time.Sleep(wait)
		}
		collector.next(down)
		move(time.Hour)
		require.Equal(t, 6, collector.next(errRejected))
		move(time.Hour)
		require.Equal(t, 7, collector.next(down), "a rejected request is not repeated")
		move(2 * time.Second)
		require.Equal(t, 9, collector.next(nil))
		time.Sleep(time.Hour)
		require.Equal(t, 10, collector.next(nil))
		require.NoError(t, tracer.Close())
		require.Regexp(t, `^.*WARN.*could not send traces.*connection refused"\n.*accepts traces again" dropped_moves=2 dropped_spans=2\n$`, log.String())
	})
}
