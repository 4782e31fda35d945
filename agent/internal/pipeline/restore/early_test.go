package restore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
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
type oneContainer struct {
	driver.EarlyRestore
	config string
}

func (c oneContainer) Bundles() []driver.Bundle {
	return []driver.Bundle{{Name: "main", Config: c.config}}
}

func (oneContainer) Launch(driver.Bundle, func() error) error { return errors.New("runc is missing") }

// The restore would take leftovers for those of a killed agent, and remove the pod's network with its held packets.
func TestFailedEarlyLaunchLeavesNothing(t *testing.T) {
	rs := &Restorer{Node: &node.Node{RunDir: t.TempDir()}}
	pod := oneContainer{config: filepath.Join(t.TempDir(), "config.json")}
	require.NoError(t, os.WriteFile(pod.config, []byte("{}"), 0o600))
	_, err := rs.launchEarly(t.Context(), migrate.Plan{ID: "m1", Mode: migrate.StopCopy}, pod, "")
	require.EqualError(t, err, "container main: runc is missing")
	require.NoDirExists(t, filepath.Join(rs.Node.MoveDir("m1"), "restore"))
}
