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

// PodWithVolume is a pod with the named volume "tables".
func PodWithVolume() state.Pod {
	return state.Pod{Name: "db", UID: "u-db", Needs: state.Needs{Volumes: []string{"tables"}}, Manifest: []byte(`{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": "db"}, "spec": {"containers": [{"name": "db", "image": "db"}],
		"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "tables"}}, {"name": "scratch", "emptyDir": {}}]}}`)}
}

const MiB = 1 << 20

// Occupy makes a file of so many bytes in a directory.
func Occupy(t *testing.T, dir string, size int) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), make([]byte, size), 0o600))
}

func RequireOverLimit(t *testing.T, err error, why string) {
	t.Helper()
	require.Error(t, err)
	told := api.AsError(err)
	require.Equal(t, api.FailedPrecondition, told.Code)
	require.Contains(t, told.Why, why)
	require.Contains(t, told.Cure, "raise diskLimit")
}

// MountDisk gives a directory a file system of its own, of so many bytes.
func MountDisk(t *testing.T, dir string, size int64) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, unix.Mount("disk", dir, "tmpfs", 0, fmt.Sprint("size=", size)))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
}
