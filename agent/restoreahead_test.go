package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pod"
)

func TestASourceWaitsOnlyForContainersThatItDumps(t *testing.T) {
	for live, want := range map[bool]time.Duration{true: beginWithin, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			d := destination{&host{ahead: newAhead()}}
			d.ahead.put("m1", &aheadRestore{
				pod: pod.Restore{Containers: []pod.ContainerRestore{{Name: "main"}}}, parts: make([]*criu.Ready, 1), begun: make(chan struct{}, 1),
			})
			d.ahead.expect("m1", pod.Record{Containers: []pod.ContainerRecord{{Name: "main", Live: live}}})
			begun := time.Now()
			d.Ready(t.Context(), migrate.Plan{ID: "m1"})
			d.Ready(t.Context(), migrate.Plan{ID: "of which nothing was started"})
			require.Equal(t, want, time.Since(begun))
		})
	}
}
