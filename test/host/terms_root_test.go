//go:build root

package host

import (
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// memtouch runs a pod at ams that may move to fra. It has a container for each of these flags, listening from port 7001 on.
func (m *mesh) memtouch(t *testing.T, bytes int, flags ...string) api.Pod {
	t.Helper()
	image, err := workload.ProgramImage(t.Context(), t.TempDir(), "memtouch")
	require.NoError(t, err)
	for _, site := range []string{"ams", "fra"} {
		require.NoError(t, m.load(t.Context(), site, "memtouch", image))
	}
	manifest := "apiVersion: v1\nkind: Pod\nmetadata:\n  name: memtouch\nspec:\n  terminationGracePeriodSeconds: 1\n"
	manifest += "  securityContext: {sysctls: [{name: kernel.shm_rmid_forced, value: '1'}]}\n  containers:\n" // the hard case for System V segments
	for i, more := range flags {
		manifest += fmt.Sprintf("    - name: c%d\n      image: memtouch\n      command: [/memtouch, -memory=%d, \"-listen=:%d\", -seed=%d, %s]\n", i, bytes, 7001+i, 1+i, more)
		manifest += "      securityContext: {capabilities: {add: [IPC_LOCK]}}\n"
	}
	return m.run(t, "ams", []byte(manifest))
}

// A pod writes far faster than its move may send. It stays if that was asked for, or else is throttled.
func TestPodThatOutwritesItsLink(t *testing.T) {
	const size = 2 << 20
	m := begin(t)
	program := m.dialMemtouch(t, m.memtouch(t, size, "-rate=50000"), 7001)
	terms := api.MoveOptions{Bandwidth: 8 << 20, OnDivergence: "fail"}
	ahead, err := m.clients["ams"].Preflight(t.Context(), "memtouch", "fra", terms)
	require.NoError(t, err)
	require.NotNil(t, ahead.Forecast)
	require.False(t, ahead.Forecast.Converges, "a dry run tells: %+v", ahead.Forecast)
	_, err = m.clients["ams"].Migrate(t.Context(), "memtouch", "fra", terms, &watcher{t: t})
	require.ErrorContains(t, err, "writes faster than the link carries")
	require.Equal(t, "ams", m.awaitSettled(t, "memtouch").Node)

	terms.OnDivergence = "throttle"
	report, err := m.clients["ams"].Migrate(t.Context(), "memtouch", "fra", terms, &watcher{t: t})
	require.NoError(t, err)
	require.Less(t, report.LowestCPUPct, 100.0)
	requirePages(t, program, size>>12, "after its throttle")
}

// If a process of the frozen copy is killed while memory follows the pod, that can never have all
// of it: it fails, and doesn't wait for ever. Who moves it hears that, also from a target that has started anew and tells nothing.
func TestPodFailsWhoseFrozenCopyLosesAProcess(t *testing.T) {
	const size = 16 << 20
	m := begin(t)
	pod := m.memtouch(t, size, "-rate=0", "-rate=0")
	m.dialMemtouch(t, pod, 7001)
	m.dialMemtouch(t, pod, 7002)
	kill := func() { m.kill(t, "fra"); killFrozen(t, m.processes(t, "ams", pod.UID, "c0")[0]) }
	_, err := m.clients["ams"].Migrate(t.Context(), pod.Name, "fra", api.MoveOptions{Mode: "post-copy", Bandwidth: 1 << 20},
		&watcher{t: t, hooks: []*hook{on("paging", api.StepStarted, kill)}})
	require.ErrorContains(t, err, "of container c0 was killed")
	require.Contains(t, m.awaitFailed(t, "fra", pod.Name).Reason, "of container c0 was killed")
	m.removeOnly(t, "fra", pod.Name)
}

// killFrozen does to a frozen process what the kernel does when it is out of memory.
func killFrozen(t *testing.T, process string) {
	t.Helper()
	pid, err := strconv.Atoi(process)
	require.NoError(t, err)
	require.NoError(t, unix.Kill(pid, unix.SIGKILL))
	const thawed = "/sys/fs/cgroup/freezer/cgroup.procs" // the freezer of cgroup v1 holds even who was killed
	if _, err := os.Stat(thawed); err == nil {
		require.NoError(t, os.WriteFile(thawed, []byte(process), 0))
	}
}
