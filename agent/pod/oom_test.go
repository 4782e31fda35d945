package pod

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnOOMKillIsKnownAfterItsCgroupIsGone(t *testing.T) {
	const gone = -1
	counted := func(kills int) string {
		dir := t.TempDir()
		if kills != gone {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "memory.events"), fmt.Appendf(nil, "oom 0\noom_kill %d\noom_group_kill 0\n", kills), 0o600))
		}
		return dir
	}
	for name, c := range map[string]struct {
		own, pod, earlier, exit int
		want                    bool
	}{
		"its own cgroup":       {1, 1, 0, 1, true},
		"another container's":  {0, 1, 0, 137, false},
		"only the pod's":       {gone, 10, 9, 137, true},
		"before its start":     {gone, 10, 10, 137, false},
		"it exited on its own": {gone, 1, 0, 1, false},
	} {
		dir := t.TempDir()
		p := containerPaths{bundle: dir, run: dir, exit: filepath.Join(dir, "exit")}
		require.NoError(t, writeJSON(p.exit, c.exit))
		require.NoError(t, writeJSON(p.earlierOOMKills(), c.earlier))
		require.Equal(t, c.want, p.oomKilled(counted(c.own), counted(c.pod)), name)
	}
}
