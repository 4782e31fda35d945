//go:build root

package host

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	pagerfill "github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/test/lab"
)

// losePager kills a pod's pager together with its keeper, so that nobody takes over.
func (m *mesh) losePager(t *testing.T, site, uid string) {
	t.Helper()
	dir, err := m.Path(site, "/run/drover/pages/"+uid)
	require.NoError(t, err)
	pager, err := pagerfill.Open(t.Context(), dir)
	require.NoError(t, err)
	progress, err := pager.Progress(t.Context())
	require.NoError(t, err)
	require.False(t, progress.Done, "the pod has all its memory already")
	require.Positive(t, min(progress.Keeper, progress.Pid))
	m.inSite(t, site, fmt.Sprintf("kill -STOP %d %d; kill -KILL %[1]d %[2]d", progress.Keeper, progress.Pid))
}

// requireLost waits until the pod has been stopped for lack of its memory.
func (n *napper) requireLost(site string, since time.Time) {
	n.t.Helper()
	require.Contains(n.t, n.await(string(api.PodFailed)).Reason, "memory that the pod still lacked is lost")
	n.m.awaitEvents(n.t, site, since, "MemoryLost nap")
	n.m.awaitOutput(n.t, site, "1 in the mesh, 1 not ready;", "status")
	require.Empty(n.t, n.m.copies(n.t, n.pod.UID), "sites with its processes")
}

// restart stops and starts the pod, and returns its new run.
func (n *napper) restart() *napper {
	n.t.Helper()
	n.m.do(n.t, "fra", "pod", "stop", n.pod.Name)
	n.m.do(n.t, "fra", "pod", "start", n.pod.Name)
	eventually(n.t, "it listens", func() error { // its log has that line from the last run
		conn, err := n.m.Dialer(lab.ClientSite)(n.t.Context(), "tcp", net.JoinHostPort(n.pod.Address, "7000"))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	next := n.m.meetNapper(n.t, n.await("Running"))
	require.NotEqual(n.t, n.run, next.run)
	return next
}

func TestAWakeThatLosesItsPagerNeverGoesOnWithoutTheMemory(t *testing.T) {
	m := begin(t)
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	for _, agentToo := range []bool{false, true} {
		lose := func() {
			if m.losePager(t, "ams", n.pod.UID); agentToo {
				m.kill(t, "ams")
			}
		}
		t.Log("after the gate, the pod fails and says why; the agent dies too:", agentToo)
		n.sleep()
		since := time.Now()
		met := m.meet(t, "ams", "wake.resumed", lose)
		_, stderr, exit := m.drover(t, "fra", "pod", "wake", "nap")
		assert.NotZero(t, exit)
		assert.True(t, agentToo || strings.Contains(stderr, "is lost"), stderr)
		require.True(t, met())
		m.awaitWhole(t)
		n.requireLost("ams", since)
		n = n.restart()
		n.sleep()
		n.requireWhole()

		t.Log("before the gate, the wake is repeated; the agent dies too:", agentToo)
		n.sleep()
		met = m.meet(t, "ams", "wake.gate", lose)
		n.ask("")
		require.True(t, met())
		m.awaitWhole(t)
		n.requireWhole()
		assert.Zero(t, n.await("Running").Restarts())
	}
}

func TestAStandbyThatLosesItsPagerNeverGoesOnWithoutTheMemory(t *testing.T) {
	m := begin(t)
	since := time.Now()
	n := m.napper(t, "ams", napperPod("nap", "drover.dev/failover: standby, drover.dev/standby-every: 1s, drover.dev/standby-to: nyc", "", ""))
	eventually(t, "nyc has a standby", func() error {
		if s := n.get().Standby; s.Node != "nyc" {
			return errors.New("there is none yet: " + s.Problem)
		}
		return nil
	})
	met := m.meet(t, "nyc", "checkpoint.resumed", func() { m.losePager(t, "nyc", n.pod.UID) })
	m.cutOff(t, "ams")
	m.awaitEvents(t, "nyc", since, "MemoryLost nap")
	require.True(t, met())
	m.healLinks(t)
	m.awaitWhole(t)
	m.awaitGone(t, "ams", n.pod.UID)
	n.requireLost("nyc", since) // it has no new standby yet, and its policy allows no fresh start
	n.restart().requireWhole()
}
