//go:build root

package host

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

func TestAPlainNodesSignalEvacuatesItsPod(t *testing.T) {
	m, began := ownLab(t, lab.Options{Name: alarmName, Sites: 3, Strict: true}), time.Now()
	require.NoError(t, m.load(t.Context(), "nyc", "redis", images["redis"]))
	manifest := strings.Replace(string(workload.Redis), "name: redis", "name: redis\n  annotations: {drover.dev/evacuate: auto}", 1)
	pod, err := m.clients["nyc"].RunPod(t.Context(), []byte(manifest), "fra")
	require.NoError(t, err)
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	counter.Start()

	_, stderr, _ := m.drover(t, "ams", "node", "signal", "fra", "ups")
	require.Contains(t, stderr, "only to itself")
	require.Regexp(t, `fra +ups +signal .* standbys +on battery`, m.inSite(t, "fra", "drover node signal fra ups --within 1h --message 'on battery'"))
	m.awaitOutput(t, "nyc", `"taken": "2`, "pod", "describe", "redis", "-o", "json")
	m.awaitOutput(t, "nyc", "node fra has the alarm ups: on battery", "status")

	m.inSite(t, "fra", "drover node signal fra ups")
	m.awaitEvents(t, "nyc", began, "Alarm fra", "Protecting redis", "Evacuating fra", "Evacuated redis")
	m.awaitOutput(t, "ams", `"response": "evacuated"`, "node", "alarms", "-o", "json")
	m.awaitOutput(t, "ams", "Ready,Alarm,SchedulingDisabled", "node", "describe", "fra")
	m.requireUnharmed(t, counter)

	m.inSite(t, "fra", "drover node signal fra ups --clear")
	m.awaitOutput(t, "nyc", `"cordoned": false`, "node", "describe", "fra", "-o", "json")
}

func TestAPodLeavesBeforeALeakEndsInAnOOMKill(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), executable, "drill", "run", "memory-leak", "--lab", "-o", "json")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s%s", out, &stderr)
	r := drillOutput[report.Report](t, string(out))
	require.Contains(t, r.Faults[0].Detail, "until the OOM kill")
	t.Logf("the pod had left after %s; the process %s", r.Steps[0].Ended.Sub(r.Steps[0].Started), r.Faults[0].Detail)
}
