//go:build root

package host

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// The site has two pods with clients, a pod that must stay near one of them, and a stopped pod.
func TestSiteDrain(t *testing.T) {
	m := begin(t)
	m.opened(t, "ams")
	counters := m.counted(t, "ams", "one", "two")
	near := "name: near\n  annotations: {drover.dev/max-latency: pod/two=1ms}"
	m.run(t, "ams", bytes.Replace(workload.Redis, []byte("name: redis"), []byte(near), 1))
	m.run(t, "ams", workload.Redis)
	m.do(t, "ams", "pod", "stop", "redis")
	names, began := []string{"one", "two", "near", "redis"}, time.Now()
	site := func(exit int, args ...string) string {
		t.Helper()
		stdout, stderr, code := m.drover(t, m.adminSite("fra"), append([]string{"site"}, args...)...)
		t.Logf("%v\n%s%s", args, stdout, stderr)
		require.Equal(t, exit, code)
		return stdout + stderr
	}

	require.Contains(t, site(2, "drain", "ams", "--to", "ams"), "is in that site")
	require.Contains(t, site(2, "drain", "ams", "--deadline", "-1s"), "the deadline must be")
	plan := site(6, "drain", "ams", "--dry-run", "--deadline", "1s")
	require.Regexp(t, `near .* misses the deadline, group of`, plan)
	require.Contains(t, plan, "forecast to miss the deadline")
	details, err := m.clients["fra"].GetNode(t.Context(), "ams")
	require.NoError(t, err)
	require.False(t, details.Cordoned)
	require.Contains(t, site(5, "drain", "ams", "--deadline", "1ms"), "it took longer than 1ms")

	var out strings.Builder
	cmd := m.Exec(t.Context(), m.adminSite("fra"), "drover", "site", "drain", "ams", "--parallel", "1")
	cmd.Stdout, cmd.Stderr = &out, &out
	met := m.meet(t, "ams", "source.presync", func() {
		assert.NoError(t, cmd.Process.Signal(unix.SIGINT))
		m.awaitNoMove(t)
	})
	_ = cmd.Run() // the exit code is checked
	require.True(t, met(), "%s", &out)
	require.Equal(t, 5, cmd.ProcessState.ExitCode(), "%s", &out)
	require.Contains(t, out.String(), "not moved: 4 of 4 pods")

	var report api.DrainReport
	require.NoError(t, json.Unmarshal([]byte(site(0, "drain", "ams", "--deadline", "10m", "-o", "json")), &report))
	require.True(t, report.Cordoned)
	require.Len(t, report.Pods, len(names))
	for _, p := range report.Pods {
		require.Equal(t, p.Pod == "redis", p.Report.Mode == api.ModeCold, p.Pod)
	}
	details, err = m.clients["fra"].GetNode(t.Context(), "ams")
	require.NoError(t, err)
	require.Empty(t, details.PodList)
	require.Equal(t, m.awaitSettled(t, "two").Node, m.awaitSettled(t, "near").Node)
	m.awaitEvents(t, "fra", began, "SiteDrained "+m.adminSite("fra"))

	require.Contains(t, site(0, "undrain", "ams", "--return"), "Site ams is uncordoned.")
	m.do(t, "ams", "pod", "start", "redis")
	for _, name := range names {
		require.Equal(t, "ams", m.awaitSettled(t, name).Node)
	}
	for _, c := range counters {
		m.requireUnharmed(t, c)
	}
}
