//go:build root

package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// Named volumes may have a disk of their own, all of them or one.
func TestStandbyTakesOverOnADiskOfItsVolume(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}]}}`)}
	for _, at := range []string{"named", "named/tables", "named/tables/data"} {
		t.Run(at, func(t *testing.T) {
			h := filesHost(t, "fra")
			disk, volume := filepath.Join(h.stateDir, at), filepath.Join(h.stateDir, "named/tables")
			require.NoError(t, os.MkdirAll(disk, 0o700))
			require.NoError(t, unix.Mount("disk", disk, "tmpfs", 0, ""))
			t.Cleanup(func() { require.NoError(t, unix.Unmount(disk, 0)) })

			_, err := h.trees(p)
			require.NoError(t, err)
			file := filepath.Join(volume, "data", "table")
			require.NoError(t, os.WriteFile(file, []byte("as it was"), 0o600))
			d, err := h.checkpoints.Draft("one", 0)
			require.NoError(t, err)
			require.NoError(t, os.Mkdir(filepath.Join(d.Dir, filesDir), 0o700))
			upper := &files{host: h, pod: p, last: map[string]volumes.Manifest{}}
			require.NoError(t, packTo(t.Context(), filepath.Join(d.Dir, filesDir, "0"), upper.packDumped))
			_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Node: "ams", Standby: true, Taken: time.Unix(1, 0)})
			require.NoError(t, err)

			for range 2 { // the first try doesn't come to run the pod
				require.NoError(t, os.WriteFile(file, []byte("of a try before"), 0o600))
				require.NoError(t, h.replicas.give(t.Context(), p, "one"))
				content, err := os.ReadFile(file)
				require.NoError(t, err)
				require.Equal(t, "as it was", string(content))
				require.NoError(t, h.replicas.takeBack(p))
			}
			require.NoError(t, removeTree(volume))
			require.NoFileExists(t, file)
		})
	}
}
