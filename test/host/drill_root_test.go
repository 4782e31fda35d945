//go:build root

package host

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/test/workload"
)

// liveDrill starts drill run on ams for the Redis. wait requires an exit code, and returns the output.
func (m *mesh) liveDrill(t *testing.T, scenario, flags string) (wait func(exit int) string) {
	t.Helper()
	var out, errs strings.Builder
	cmd := m.Exec(t.Context(), "ams", "sh", "-c", "echo $$ >/run/live-drill.pid; exec drover drill run - --pod redis -o json "+flags)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = strings.NewReader("name: test\n"+scenario), &out, &errs, time.Second
	require.NoError(t, cmd.Start())
	return func(exit int) string {
		t.Helper()
		err := cmd.Wait()
		require.Equal(t, exit, cmd.ProcessState.ExitCode(), "%v\n%s%s", err, &out, &errs)
		if out.Len() == 0 {
			return errs.String()
		}
		return out.String()
	}
}

func drillOutput[T drill.Plan | report.Report](t *testing.T, out string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(out), &v), out)
	return v
}

func TestLiveDrillFollowsItsPlanAndOutlivesItsAgent(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", 0)
	const scenario = `
steps:
  - repeat: {times: 2, steps: [{move: {}}]}
  - drain: {node: source}
  - move: {}
    faults: [{kind: kill, process: agent, node: ams, at: [source.freeze, target.gate]}]
checks:
  settleWithin: 2m
  probes:
    - {name: session, connection: {port: 6379, send: "PING\r\n", expect: "+PONG"}, timeout: 1m}
    - {name: inside, exec: {command: [redis-cli, ping]}}
`
	plan := drillOutput[drill.Plan](t, m.liveDrill(t, scenario, "--seed 7 --dry-run")(0))
	r := drillOutput[report.Report](t, m.liveDrill(t, scenario, "--seed 7 --junit /run/r.xml --html /run/r.html")(0))
	require.Len(t, r.Steps, 4)
	for i, step := range r.Steps {
		assert.Equal(t, plan.Steps[i].Detail, step.Detail)
	}
	assert.Equal(t, plan.Steps[3].Faults[0].At, r.Faults[0].At)
	m.inSite(t, "ams", "grep -q '<testsuite' /run/r.xml; grep -q '<svg' /run/r.html; rm /run/r.xml /run/r.html")
	assert.NotContains(t, m.inSite(t, "ams", "drover node ls -o json"), `"cordoned": true`)
	m.requireUnharmed(t, counter)
}

func TestLiveDrillStopsWhileItsNodeIsCutOff(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", 0)
	const scenario = "steps: [{drain: {node: source}, faults: [{kind: partition, at: source.presync, for: 10m}]}]\nchecks: {settleWithin: 2m}"
	for _, stop := range []struct {
		site, command string
		exit          int
	}{{"ams", "kill -INT $(cat /run/live-drill.pid)", 130}, {"nyc", "drover drill halt", 5}} {
		wait := m.liveDrill(t, scenario, "")
		eventually(t, "the partition", func() error {
			status, err := m.clients["ams"].GetDrill(t.Context(), new(droverv1.GetDrillRequest))
			if faults := status.GetFaults(); !status.GetRunning() || len(faults) == 0 || !faults[0].GetHit() {
				return errors.Join(err, errors.New("it has not hit"))
			}
			return nil
		})
		m.inSite(t, stop.site, stop.command)
		r := drillOutput[report.Report](t, wait(stop.exit))
		assert.Equal(t, "stopped", r.Verdict(), "%+v", r.Checks)
		require.Len(t, r.Faults, 1)
		assert.True(t, r.Faults[0].Healed)
		assert.NotContains(t, m.inSite(t, "ams", "drover node ls -o json"), `"cordoned": true`)
	}
	m.requireUnharmed(t, counter)
}

func TestLiveDrillOfAFailover(t *testing.T) {
	m := begin(t)
	m.run(t, "fra", withFailover(workload.Redis))
	assert.Contains(t, m.liveDrill(t, "steps: [{failover: {}, faults: [{kind: kill, process: agent, node: nyc}]}]", "")(6), "quorum-loss")

	wait := m.liveDrill(t, "steps: [{failover: {}}]\nchecks: {settleWithin: 2m, probes: [{tcp: {port: 6379}}]}", "")
	eventually(t, "the drill", func() error {
		status, err := m.clients["nyc"].GetStatus(t.Context())
		if status.Drill == nil {
			return errors.Join(err, errors.New("it is not registered"))
		}
		return nil
	})
	_, refusal, exit := m.drover(t, "nyc", "drill", "run", "moves", "--pod", "redis")
	assert.Equal(t, 6, exit)
	assert.Contains(t, refusal, "already running")

	r := drillOutput[report.Report](t, wait(1))
	assert.Equal(t, []string{"settled"}, r.Failed(), "the scenario does not allow the loss of memory")
	assert.NotEqual(t, "fra", m.awaitSettled(t, "redis").Node)
}
