package criu

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
)

func TestLentNamesAreTakenBackWhateverTheirDirectoryIsCalled(t *testing.T) {
	for _, name := range []string{"plain", "a[b", "[id]"} {
		dir := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.Mkdir(dir, 0o700))
		f, err := os.Create(filepath.Join(dir, "file"))
		require.NoError(t, err)
		defer f.Close()
		require.NoError(t, os.Link(f.Name(), filepath.Join(dir, "link_remap.7")))
		require.NoError(t, os.Link(f.Name(), filepath.Join(dir, "link_remap.own")))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "link_remap.8"), nil, 0o600))
		require.NoError(t, os.Remove(f.Name()))

		require.NoError(t, removeLinks(os.Getpid(), fmt.Sprintf("/proc/self/fd/%d", f.Fd()), f.Name()+deleted), name)
		require.NoFileExists(t, filepath.Join(dir, "link_remap.7"))
		require.FileExists(t, filepath.Join(dir, "link_remap.own"), "the pod's")
		require.FileExists(t, filepath.Join(dir, "link_remap.8"), "of another file")
	}
}

func TestProcessIsGoneWhoseIDAThreadHasNow(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	require.NoError(t, err)
	require.Greater(t, len(threads), 1)
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		require.NoError(t, err)
		require.NoError(t, detached.WaitStarted(t.Context(), id, 1))
	}
}
