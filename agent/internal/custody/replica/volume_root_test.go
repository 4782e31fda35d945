//go:build root

package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/state"
)

// Named volumes may be on a separate disk, all together or each on its own.
func TestPromoteToVolumeOnOtherDisk(t *testing.T) {
	p := state.Pod{Name: "db", UID: "u-db", Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": {
		"containers": [{"name": "db", "image": "db"}], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}]}}`)}
	for _, at := range []string{"named", "named/tables", "named/tables/data"} {
		t.Run(at, func(t *testing.T) {
			h := withReplicas(nodetest.New(t, "fra"))
			mount, volume := h.Node.Node.StatePath(at), h.Node.Node.StatePath("named/tables")
			require.NoError(t, os.MkdirAll(mount, 0o700))
			require.NoError(t, unix.Mount("disk", mount, "tmpfs", 0, ""))
			t.Cleanup(func() { require.NoError(t, unix.Unmount(mount, 0)) })

			_, err := h.Driver.MakeDirs(p)
			require.NoError(t, err)
			file := filepath.Join(volume, "data", "table")
			require.NoError(t, os.WriteFile(file, []byte("as it was"), 0o600))
			d, err := h.Checkpoints.Draft("one", 0)
			require.NoError(t, err)
			require.NoError(t, os.Mkdir(filepath.Join(d.Dir, storage.FilesDir), 0o700))
			upper := syncer(h.Node).NewPacker(p)
			require.NoError(t, filesync.PackToFile(t.Context(), filepath.Join(d.Dir, storage.FilesDir, "0"), upper.PackFrozen))
			_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Node: "ams", Standby: true, Taken: time.Unix(1, 0)})
			require.NoError(t, err)

			for range 2 { // the first restore fails
				require.NoError(t, os.WriteFile(file, []byte("from an earlier attempt"), 0o600))
				require.NoError(t, h.Replicas.Promote(t.Context(), p, "one"))
				content, err := os.ReadFile(file)
				require.NoError(t, err)
				require.Equal(t, "as it was", string(content))
				require.NoError(t, h.Replicas.Demote(p))
			}
			require.NoError(t, disk.RemoveTree(volume))
			require.NoFileExists(t, file)
		})
	}
}

// Changes to a pod's files can be small when compressed and large when applied.
func TestAdmitKeepsReserveFree(t *testing.T) {
	const mib = 1 << 20
	h := withReplicas(nodetest.New(t, "fra"))
	agenttest.MountDisk(t, h.Replicas.root(), checkpoint.Spare+16*mib)
	for _, file := range []string{"u-db/data/table", "u-db/memory/first/0.whole"} {
		path := filepath.Join(h.Replicas.root(), file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, make([]byte, 4*mib), 0o600))
	}
	require.NoError(t, os.MkdirAll(h.Cache.Dir, 0o700))
	admit := func(files int64) error {
		return h.Replicas.Admit(t.Context(), checkpoint.Checkpoint{
			Name: "two", Since: "one", Pod: state.Pod{Name: "db", UID: "u-db"}, Files: []checkpoint.File{{Size: mib}},
			Needs: fmt.Appendf(nil, `{"upper_bytes": %d}`, files),
		})
	}
	require.NoError(t, admit(10*mib))
	require.ErrorContains(t, admit(12*mib), "1024 MiB must stay free")
}
