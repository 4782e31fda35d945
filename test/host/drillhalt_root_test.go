//go:build root

package host

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/test/workload"
)

// registerEverywhere registers a drill of a pod through the agent of ams, and returns its id.
func (m *mesh) registerEverywhere(t *testing.T, pod string) string {
	t.Helper()
	d := &droverv1.Drill{Id: rand.Text(), Name: "by-hand", Pod: pod, Origin: "ams"}
	for site := range m.clients {
		req := &droverv1.BeginDrillRequest{Node: site, Drill: d, Ttl: durationpb.New(10 * time.Minute), HaltToken: []byte(d.GetId()[:16])}
		eventually(t, "registering on "+site, func() error { _, err := m.clients["ams"].BeginDrill(t.Context(), req); return err })
	}
	t.Cleanup(func() {
		_, err := m.clients["nyc"].HaltDrill(context.Background(), new(droverv1.HaltDrillRequest))
		assert.NoError(t, err)
	})
	return d.GetId()
}

func (m *mesh) awaitHaltedOn(t *testing.T, site string, faults int) {
	t.Helper()
	eventually(t, "the drill is halted on "+site, func() error {
		status, err := m.clients[site].GetDrill(t.Context(), new(droverv1.GetDrillRequest))
		healed := 0
		for _, f := range status.GetFaults() {
			if f.GetHealed() && f.GetStarted() != nil {
				healed++
			}
		}
		if err == nil && (!status.GetHalted() || healed != faults) {
			err = fmt.Errorf("its status is %v", status)
		}
		return err
	})
}

// The node on which halt runs has no working agent, and another node is cut off.
func TestDrillHaltNeedsNoAgent(t *testing.T) {
	m := begin(t)
	m.run(t, "ams", workload.Redis)
	long := durationpb.New(10 * time.Minute)
	inject := func(id string, f *droverv1.Fault) {
		_, err := m.clients["nyc"].InjectFaults(t.Context(), &droverv1.InjectFaultsRequest{DrillId: id, Faults: []*droverv1.Fault{f}})
		require.NoError(t, err)
	}
	isolation := &droverv1.Fault{Id: "cut", Node: "nyc", Kind: "partition", Peers: []string{"ams", "fra"}, Duration: long}
	cli := func(args ...string) string {
		out, _ := m.Exec(t.Context(), "ams", append([]string{"drover"}, args...)...).CombinedOutput()
		return string(out)
	}

	id := m.registerEverywhere(t, "redis")
	require.Contains(t, cli("status"), "Drill: by-hand on pod redis")
	inject(id, &droverv1.Fault{Id: "pause", Node: "ams", Kind: "pause", Process: "agent", Duration: long})
	pid, err := m.AgentPID(t.Context(), "ams")
	require.NoError(t, err)
	eventually(t, "the agent is paused", func() error {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err == nil && !strings.Contains(string(status), "stop") {
			err = errors.New("it runs")
		}
		return err
	})
	inject(id, isolation)
	require.Contains(t, cli("drill", "halt"), "The drill by-hand is halted")
	m.awaitHaltedOn(t, "ams", 1)
	m.awaitHaltedOn(t, "nyc", 1)
	require.NotContains(t, cli("status"), "Drill:")

	inject(m.registerEverywhere(t, "redis"), isolation)
	require.NoError(t, m.StopAgent(t.Context(), "ams"))
	require.Contains(t, cli("drill", "halt"), "fra, nyc did not confirm")
	m.awaitHaltedOn(t, "nyc", 1)
	m.awaitHaltedOn(t, "fra", 0)
	require.NoError(t, m.StartAgent(t.Context(), "ams"))
	m.awaitHaltedOn(t, "ams", 0)

	for _, reason := range []string{"DrillStarted", "FaultInjected", "partition on nyc toward ams, fra for 10m0s has ended", "DrillHalted"} {
		eventually(t, "the events have "+reason, func() error {
			if out := cli("events"); !strings.Contains(out, reason) {
				return errors.New(out)
			}
			return nil
		})
	}
}

func TestDrillPointPanicsThePeer(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	before, err := m.Agent(t.Context(), "ams")
	require.NoError(t, err)
	_, err = m.clients["nyc"].InjectFaults(t.Context(), &droverv1.InjectFaultsRequest{
		Node: "fra", DrillId: m.registerEverywhere(t, "redis"), Point: "target.reserve", Faults: []*droverv1.Fault{{Id: "p", Node: "ams", Kind: "panic"}},
	})
	require.NoError(t, err)
	_, err = m.migrate(t.Context(), t, "ams", "redis", "fra")
	require.Error(t, err)
	m.awaitSettled(t, "redis")
	m.awaitWhole(t)
	after, err := m.Agent(t.Context(), "ams")
	require.NoError(t, err)
	require.NotEqual(t, before.Ended, after.Ended)
	status, err := m.clients["ams"].GetDrill(t.Context(), new(droverv1.GetDrillRequest))
	require.NoError(t, err)
	require.True(t, status.GetRunning())
	require.True(t, status.GetFaults()[0].GetHit())
	m.requireUnharmed(t, counter)
}
