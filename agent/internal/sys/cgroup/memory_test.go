package cgroup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// A host has only one version of cgroups, so this test uses files. test/host checks the host's version against the kernel.
func TestWorkingSet(t *testing.T) {
	for name, c := range map[string]struct {
		v2    bool
		files map[string]string
		want  int64
	}{
		"v1":           {false, map[string]string{"memory.usage_in_bytes": "900\n", "memory.stat": "inactive_file 1\ntotal_inactive_file 200\n"}, 700},
		"v2":           {true, map[string]string{"memory.current": "900\n", "memory.stat": "anon 500\nfile 300\ninactive_file 200\n"}, 700},
		"v2 root":      {true, map[string]string{"memory.stat": "anon 500\nfile 300\ninactive_file 200\n"}, 600},
		"stale counts": {true, map[string]string{"memory.current": "100\n", "memory.stat": "inactive_file 200\n"}, 0},
	} {
		g := Group{root: t.TempDir(), path: "/pod", v2: c.v2}
		_, err := g.WorkingSet()
		require.True(t, Gone(err), name)
		require.NoError(t, os.MkdirAll(g.Dir("memory"), 0o700))
		for file, text := range c.files {
			require.NoError(t, os.WriteFile(filepath.Join(g.Dir("memory"), file), []byte(text), 0o600))
		}
		got, err := g.WorkingSet()
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}

func TestOfFreezer(t *testing.T) {
	g, ok := OfFreezer(At("/kubepods/pod1/main").Freezer().Path())
	require.True(t, ok)
	require.Equal(t, At("/kubepods/pod1/main"), g)
	_, ok = OfFreezer("/var/lib/drover/no-cgroup")
	require.False(t, ok)
}

func FuzzParseCounters(f *testing.F) {
	f.Add("anon 500\nfile -3\n\n x\n")
	f.Fuzz(func(t *testing.T, text string) {
		for _, n := range parseCounters(text) {
			require.GreaterOrEqual(t, n, int64(0))
		}
	})
}
