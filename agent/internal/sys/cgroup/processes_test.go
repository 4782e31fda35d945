package cgroup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// rootWith returns a temporary directory that holds the given files.
func rootWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	}
	return root
}

func TestProcesses(t *testing.T) {
	dir := rootWith(t, map[string]string{"cgroup.procs": "13\n12\n", "removed/child/cgroup.procs": "14\n0\n12\n"})
	pids, err := Processes(dir)
	require.NoError(t, err)
	require.Equal(t, []int{13, 12}, pids)

	pids, err = AllProcesses(dir)
	require.NoError(t, err)
	require.Equal(t, []int{12, 13, 14}, pids)
}

func TestProcessesOfAMissingCgroup(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "none")
	_, err := Processes(dir)
	require.True(t, Gone(err))
	_, err = AllProcesses(dir)
	require.True(t, Gone(err))

	pids, err := Remaining(dir)
	require.NoError(t, err)
	require.Empty(t, pids)
}

// kill(2) takes 0 and negative numbers for whole process groups, so the list must never hold one.
func FuzzProcesses(f *testing.F) {
	for _, seed := range []string{"1\n22\n", "0\n", "-1\n", "x\n", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, list string) {
		pids, err := Processes(rootWith(t, map[string]string{"cgroup.procs": list}))
		require.False(t, Gone(err))
		for _, pid := range pids {
			require.Positive(t, pid)
		}
	})
}
