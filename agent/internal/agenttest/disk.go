package agenttest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// PodWithVolume returns a pod with the named volume "tables".
func PodWithVolume() state.Pod {
	return state.Pod{Name: "db", UID: "u-db", Needs: state.Needs{Volumes: []string{"tables"}}, Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": "db"}, "spec": {"containers": [{"name": "db", "image": "db"}],
		"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}, {"name": "scratch", "emptyDir": {}}]}}`)}
}

// MiB is one mebibyte.
const MiB = 1 << 20

// Occupy creates a file of size bytes in dir.
func Occupy(t *testing.T, dir string, size int) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), make([]byte, size), 0o600))
}

// RequireOverLimit requires err to be a diskLimit error whose reason contains why.
func RequireOverLimit(t *testing.T, err error, why string) {
	t.Helper()
	require.Error(t, err)
	apiErr := api.AsError(err)
	require.Equal(t, api.FailedPrecondition, apiErr.Code)
	require.Contains(t, apiErr.Why, why)
	require.Contains(t, apiErr.Cure, "raise diskLimit")
}

// MountDisk mounts a tmpfs of size bytes at dir until the test ends.
func MountDisk(t *testing.T, dir string, size int64) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, unix.Mount("disk", dir, "tmpfs", 0, fmt.Sprint("size=", size)))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
}
