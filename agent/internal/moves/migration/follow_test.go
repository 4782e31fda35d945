package migration

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// watcher records the events of a move.
type watcher struct{ seen []string }

func (w *watcher) Started(m api.Move) { w.seen = append(w.seen, "started "+m.ID) }

func (w *watcher) Event(e api.Event) { w.seen = append(w.seen, e.Step) }

func newMove() (*Move, context.Context) {
	ctx, cancel := context.WithCancel(context.Background())
	plan := migrate.Plan{ID: "m1", Pod: state.Pod{Name: "redis"}, Source: "ams", Target: "fra"}
	return &Move{plan: plan, recorder: observe.Observers{}.ObserveMove(observe.Move{}), cancel: cancel, done: make(chan struct{}), changed: make(chan struct{})}, ctx
}

// Some watchers follow the move from its start, and others join late.
func TestEveryWatcherGetsAllEventsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		move, _ := newMove()
		want := []string{"started m1"}
		const watchers = 20
		all := make([]watcher, watchers)
		ended := make(chan error)
		for i := range all {
			if i >= watchers/2 {
				move.publish(migrate.Progress{Step: string(rune('a' + i))})
				want = append(want, string(rune('a'+i)))
			}
			go func() {
				_, err := (&Manager{Tasks: task.NewGroup(t.Context())}).Follow(t.Context(), move, &all[i])
				ended <- err
			}()
			if i%3 == 0 {
				synctest.Wait()
			}
		}
		move.publish(migrate.Progress{Step: "last"})
		want = append(want, "last")
		close(move.done)
		for range all {
			require.NoError(t, <-ended)
		}
		for i := range all {
			require.Equal(t, want, all[i].seen)
		}
	})
}

// Ending a request cancels its move, and the watcher still gets the outcome.
func TestEndedRequestCancelsMoveAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		move, moving := newMove()
		ctx, leave := context.WithCancel(t.Context())
		var w watcher
		ended := make(chan error, 1)
		go func() {
			_, err := (&Manager{Tasks: task.NewGroup(t.Context())}).Follow(ctx, move, &w)
			ended <- err
		}()
		synctest.Wait()
		require.NoError(t, moving.Err())
		leave()
		synctest.Wait()
		require.Error(t, moving.Err())
		require.Empty(t, ended, "the move has not been undone yet")
		move.publish(migrate.Progress{Step: "final", Status: migrate.Undone})
		move.err = &migrate.Error{Step: "final", Node: "ams", Cause: errors.New("cut"), Settled: "the pod goes on at ams"}
		close(move.done)
		err := <-ended
		require.Equal(t, api.Aborted, api.AsError(err).Code)
		require.ErrorContains(t, err, "final")
		require.Equal(t, []string{"started m1", "final"}, w.seen)
	})
}
