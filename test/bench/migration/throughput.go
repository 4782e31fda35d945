package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
)

// stepRounds is the step of a move in which memory is sent in rounds.
const stepRounds = "precopy"

// longest that the throughput is measured, before the rounds and during them.
const (
	before = 3 * time.Second
	during = 10 * time.Second
)

// throughput saturates a pod by closed loops of overwrites, and returns what it answers while its memory is sent in rounds, in
// per cent of what it answered before. The move is cancelled once that is known: so busy a pod would only be throttled.
func (b *bench) throughput(ctx context.Context, n int, manifest []byte) (*float64, error) {
	var percent float64
	err := b.withPod(ctx, n, manifest, func(p api.Pod, g guest) (failed error) {
		b.Status(b.at(n, "saturating the pod, before and during rounds"))
		together, err := b.apart(ctx)
		if err != nil {
			return err
		}
		defer func() { failed = errors.Join(failed, together()) }()
		loop, stop := context.WithCancel(ctx)
		defer stop()
		defer context.AfterFunc(ctx, g.close)()
		var answers atomic.Int64
		looped := make(chan error, 1)
		go func() { looped <- g.saturate(loop, func(n int) { answers.Add(int64(n)) }) }()
		w := &roundsWatch{answers: &answers, cancel: func() { _, _ = b.client.CancelMigration(ctx, p.Name) }}
		var rate float64
		err = task.Pause(ctx, before/3) // up to speed
		if err == nil {
			begun, had := time.Now(), answers.Load()
			err = task.Pause(ctx, before)
			rate = float64(answers.Load()-had) / time.Since(begun).Seconds()
		}
		if err == nil {
			_, err = b.migrate(ctx, p.Name, target, w)
			if w.over && err != nil && slices.Contains([]api.Code{api.Aborted, api.Canceled}, api.AsError(err).Code) {
				err = nil // as was wished
			}
		}
		stop()
		if err := errors.Join(err, <-looped); err != nil {
			return err
		}
		if w.rate == 0 || rate == 0 {
			return fmt.Errorf("no rounds were seen, or no answers: %.0f a second before, %.0f during", rate, w.rate)
		}
		percent = 100 * w.rate / rate
		b.Status(b.at(n, fmt.Sprintf("saturated, it answers %.0f a second before rounds and %.0f during them", rate, w.rate)))
		return nil
	})
	return &percent, err
}

// roundsWatch measures from the begin of the rounds to their end, or for so long, or until the pod is throttled.
type roundsWatch struct {
	answers *atomic.Int64
	cancel  func()
	begun   time.Time
	had     int64
	rate    float64 // answers a second while rounds went on
	over    bool
}

// Started implements [api.Progress].
func (w *roundsWatch) Started(api.Move) {}

// Event implements [api.Progress].
func (w *roundsWatch) Event(e api.Event) {
	switch {
	case w.over:
	case e.Step != stepRounds:
		w.end()
	case w.begun.IsZero():
		w.begun, w.had = time.Now(), w.answers.Load()
	case e.State != api.StepProgress || e.CPUPct > 0 || time.Since(w.begun) > during:
		w.end()
	}
}

func (w *roundsWatch) end() {
	if w.begun.IsZero() || w.over {
		return
	}
	w.over = true
	w.rate = float64(w.answers.Load()-w.had) / time.Since(w.begun).Seconds()
	go w.cancel()
}
