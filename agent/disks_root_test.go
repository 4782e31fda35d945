//go:build root

package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// claimant is a pod with the named volume "tables".
func claimant() state.Pod {
	return state.Pod{Name: "db", UID: "u-db", Needs: state.Needs{Volumes: []string{"tables"}}, Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": "db"}, "spec": {"containers": [{"name": "db", "image": "db"}],
		"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}, {"name": "scratch", "emptyDir": {}}]}}`)}
}

// stateOn is a host whose state is on a disk of that size, and has the files of a pod that has left.
func stateOn(t *testing.T, size int64) *host {
	t.Helper()
	h := filesHost(t, "fra")
	h.runDir = t.TempDir()
	mountDisk(t, h.stateDir, size)
	require.NoError(t, os.Mkdir(filepath.Join(h.stateDir, volumesDir), 0o700))
	require.NoError(t, h.kept.take(nil, keptPod{Name: "web", UID: "u-web"}))
	return h
}

func refusalsOfFiles(t *testing.T, h *host, f migrate.Facts) []migrate.Refusal {
	t.Helper()
	c := &check{node: h.node}
	require.NoError(t, destination{h}.space(t.Context(), c, migrate.Plan{Pod: claimant()}, f, 0))
	return c.offer.Refusals
}

func TestAVolumeNeedsRoomOnItsOwnDisk(t *testing.T) {
	const small, large = 40 << 30, 1 << 40
	f := migrate.Facts{UpperBytes: 101 << 30, UpperFiles: 20, Volumes: map[string]migrate.Usage{"tables": {Bytes: 100 << 30, Files: 10}}}
	for _, at := range []string{"named", "named/tables", "named/tables/data"} {
		t.Run(at, func(t *testing.T) {
			h := stateOn(t, small)
			mountDisk(t, filepath.Join(h.stateDir, at), large)
			require.Empty(t, refusalsOfFiles(t, h, f))
			require.DirExists(t, filepath.Join(h.kept.dir, "u-web"), "it is in nobody's way")
			require.Len(t, refusalsOfFiles(t, h, migrate.Facts{UpperBytes: f.UpperBytes}), 1, "an older source doesn't say where it is")

			h = stateOn(t, large)
			mountDisk(t, filepath.Join(h.stateDir, at), small)
			refusals := refusalsOfFiles(t, h, f)
			require.Len(t, refusals, 1)
			require.Contains(t, refusals[0].Reason, "40960 MiB free in "+filepath.Join(h.stateDir, at)+", and the pod's files needs 102400 MiB")
			require.DirExists(t, filepath.Join(h.kept.dir, "u-web"), "that would make no room there")
		})
	}
	t.Run("one disk", func(t *testing.T) {
		refusals := refusalsOfFiles(t, stateOn(t, 100<<30+512<<20), f)
		require.Len(t, refusals, 1, "each would fit, but not both")
	})
}

// A checkpoint is restored where its pod is: there is no room for the volume twice, and no need.
func TestAVolumeThatIsReplacedMakesRoom(t *testing.T) {
	h := stateOn(t, 1<<30)
	mountDisk(t, h.namedDir("tables"), spare+3<<20)
	table := filepath.Join(h.namedDir("tables"), "table")
	require.NoError(t, os.WriteFile(table, make([]byte, 2<<20), 0o600))
	var f migrate.Facts
	require.NoError(t, h.measure(claimant(), &f))
	require.Equal(t, map[string]migrate.Usage{"tables": {Bytes: 2 << 20, Files: 2}}, f.Volumes)
	require.Empty(t, refusalsOfFiles(t, h, f))
	f.UpperBytes, f.Volumes["tables"] = 4<<20, migrate.Usage{Bytes: 4 << 20}
	require.Len(t, refusalsOfFiles(t, h, f), 1)
}
