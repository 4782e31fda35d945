package restore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/migrate"
)

func TestReadyWaitsOnlyForDumpedContainers(t *testing.T) {
	for live, want := range map[bool]time.Duration{true: criuStartTimeout, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			d := &Restorer{}
			d.early.put("m1", &earlyRestore{
				pod: oneContainer{}, parts: make([]*criu.Ready, 1), begun: make(chan struct{}, 1),
			})
			d.early.expect("m1", driver.History{Containers: []driver.ContainerHistory{{Name: "main", Live: live}}})
			begun := time.Now()
			d.Ready(t.Context(), migrate.Plan{ID: "m1"})
			d.Ready(t.Context(), migrate.Plan{ID: "no early restore"})
			require.Equal(t, want, time.Since(begun))
		})
	}
}

// oneContainer is the staged restore of a pod with the container "main".
type oneContainer struct{ driver.EarlyRestore }

func (oneContainer) Bundles() []driver.Bundle { return []driver.Bundle{{Name: "main"}} }
