//go:build root

package source

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/preflight"
	"github.com/drover-mesh/drover/state"
)

// selfDriver presents this process as a pod. One directory is both its cgroup and its volume.
type selfDriver struct {
	podDriver
	dir string
}

func (d selfDriver) Cgroup(_, _ string) string { return d.dir }

func (selfDriver) Settings(state.Pod) (driver.Settings, error) { return driver.Settings{}, nil }

func (d selfDriver) MakeDirs(state.Pod) ([]driver.Dir, error) {
	return []driver.Dir{{Name: "data", Path: d.dir}}, nil
}

// A standby takes many dumps after one preflight.
func TestEachDumpSearchesForConnectionsBeforeItsPause(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())+"\n"), 0o600))
	file, err := os.Create(filepath.Join(dir, rand.Text()+"-wal"))
	require.NoError(t, err)
	defer file.Close()
	s := &Source{Driver: selfDriver{dir: dir}, FileSync: &filesync.Syncer{}}
	findsDatabase := func() bool {
		i, err := s.frozenFileInspector(t.Context(), state.Pod{UID: "u", Containers: []state.Container{{Name: "app"}}}, driver.Layout{}, preflight.Report{})
		require.NoError(t, err)
		i.stop() // a search of the memory would now fail
		open, err := i.open()
		require.NoError(t, err)
		require.Len(t, open, 1)
		return open[0].SQLite
	}
	require.False(t, findsDatabase())
	connection := file.Name() + "-journal\x00"
	require.True(t, findsDatabase())
	runtime.KeepAlive(connection)
}
