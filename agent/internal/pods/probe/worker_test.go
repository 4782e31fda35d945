package probe

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node/events/eventstest"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// The worker has no manager here, so it would panic if it tried to kill the container.
func TestStartupProbeRunsOnlyUntilItHasPassed(t *testing.T) {
	for _, test := range []struct {
		name, state string
		failures    int    // of the startup probe, before it passes
		want        string // s: the startup probe runs, r: the container is ready, l: the liveness probe runs
	}{
		{"pending", pod.StartupPending, 2, "sssrl"},
		{"passed", pod.StartupPassed, 100, "rl"},
		{"unknown, and still starting", "", 1, "rssl"},
		{"unknown, and started long ago", "", 100, "rsssl"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				probe := pod.Probe{Period: time.Second, Success: 1, Failure: 3}
				probes := pod.Probes{Startup: new(probe), Liveness: new(probe)}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				events, failures := "", test.failures
				w := worker{startup: test.state, probe: func(_ context.Context, p *pod.Probe) error {
					if p == probes.Liveness {
						events += "l"
						cancel()
						return nil
					}
					events += "s"
					if failures--; failures >= 0 {
						return errors.New("not yet")
					}
					return nil
				}}
				w.run(ctx, probes, func(bool) { events += "r" })
				require.Equal(t, test.want, events)
			})
		})
	}
}

func TestEachLossOfReadinessCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		results := "+-+----+--+" // the first failure stays below the threshold
		w := worker{manager: &Manager{Events: eventstest.NewLog(t)}, pod: state.Pod{Name: "web"}, container: "main"}
		w.probe = func(context.Context, *pod.Probe) (err error) {
			if results[0] == '-' {
				err = errors.New("status 503")
			}
			if results = results[1:]; results == "" {
				cancel()
			}
			return err
		}
		w.run(ctx, pod.Probes{Readiness: &pod.Probe{Period: time.Second, Success: 1, Failure: 2}}, func(bool) {})
		require.Equal(t, []string{"Warning Unhealthy web x2: container main failed its readiness probe: status 503"}, eventstest.Emitted(w.manager.Events))
	})
}
