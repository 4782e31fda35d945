//go:build root

package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/workload"
)

// Taints and anti-affinity decide where pods start, move and drain to.
func TestPlacementRules(t *testing.T) {
	m := begin(t)
	run := func(want int, args ...string) string {
		t.Helper()
		stdout, stderr, code := m.drover(t, "ams", args...)
		require.Equal(t, want, code, "%v: %s%s", args, stdout, stderr)
		return stdout + stderr
	}
	redis := func(name, rules string) []byte {
		text := strings.Replace(string(workload.Redis), "name: redis", "name: "+name+"\n  labels: {group: cache}", 1)
		return []byte(strings.Replace(text, "\nspec:\n", "\nspec:\n  "+rules+"\n", 1))
	}
	m.run(t, "ams", redis("one", "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "+
		"[{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {group: cache}}}]}}"))

	require.Contains(t, run(2, "node", "taint", "fra", "db"), "has no effect")
	require.Contains(t, run(2, "node", "taint", "fra", "db:NoExecute"), "drain the node")
	run(3, "node", "taint", "gru", "db:NoSchedule")
	run(0, "node", "taint", "fra", "db=yes:NoSchedule")
	defer run(0, "node", "taint", "fra", "db-")
	require.Contains(t, run(0, "node", "describe", "fra"), "db=yes:NoSchedule")
	require.Contains(t, run(6, "migrate", "one", "--to", "fra"), "doesn't tolerate its taint")
	require.Contains(t, run(0, "node", "drain", "ams", "--dry-run"), "one would go to nyc")

	two, file := redis("two", "tolerations: [{key: db, operator: Exists}]"), filepath.Join(t.TempDir(), "two.yaml")
	require.NoError(t, os.WriteFile(file, two, 0o600))
	require.Contains(t, run(0, "pod", "explain", "-f", file), "anti-affinity with pod one")
	m.run(t, "fra", two)
	require.Contains(t, run(6, "migrate", "two", "--to", "ams"), "anti-affinity with pod one")
	run(0, "migrate", "one", "--to", "nyc")
	require.Contains(t, run(0, "pod", "explain", "two"), "it would go to ams")
}
