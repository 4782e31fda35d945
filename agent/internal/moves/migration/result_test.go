package migration

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// lastResult records how a move ended.
type lastResult struct{ observe.Result }

func (*lastResult) Event(api.Event) {}

func (l *lastResult) End(r observe.Result) { l.Result = r }

func TestObserversLearnHowAMoveEnded(t *testing.T) {
	for name, c := range map[string]struct {
		err                 error
		recovered, stopping bool
		want                observe.Outcome
	}{
		"success":                     {want: observe.Succeeded},
		"refusal":                     {err: &migrate.RefusedError{}, want: observe.Refused},
		"cancelled early":             {err: migrate.ErrCancelled, want: observe.Cancelled},
		"cancelled in a step":         {err: &migrate.Error{Cause: migrate.ErrCancelled}, want: observe.Cancelled},
		"failed step":                 {err: &migrate.Error{Cause: errors.New("disk full")}, want: observe.Failed},
		"agent stops":                 {err: &migrate.Error{Cause: context.Canceled}, stopping: true, want: observe.Interrupted},
		"undone by a restarted agent": {err: errors.New("restarted"), recovered: true, want: observe.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			life, stop := context.WithCancel(t.Context())
			defer stop()
			if c.stopping {
				stop()
			}
			var got lastResult
			m := &Manager{Config: migrate.Config{Log: slog.New(slog.DiscardHandler)}, Tasks: task.NewGroup(life), State: &laggingState{machine: state.New()}}
			m.end(&Move{plan: migrate.Plan{ID: "m-1"}, err: c.err, recovered: c.recovered, recorder: &got, done: make(chan struct{})})
			require.Equal(t, c.want, got.Outcome)
			require.Equal(t, c.err == nil, got.Report != nil)
			require.Equal(t, c.err != nil, got.Err != nil)
		})
	}
}
