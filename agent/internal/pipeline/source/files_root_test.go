//go:build root

package source

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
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

// self returns this process as a pod that has the named files open.
func self(t *testing.T, names ...string) (selfDriver, state.Pod) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())+"\n"), 0o600))
	for _, name := range names {
		file, err := os.Create(filepath.Join(dir, name))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, file.Close()) })
	}
	return selfDriver{dir: dir}, state.Pod{UID: "u", Containers: []state.Container{{Name: "app"}}}
}

func TestAJournalStartsNoSearchOfTheMemory(t *testing.T) {
	noSearch, cancel := context.WithCancel(t.Context())
	cancel()
	scan := func(other string) error {
		d, pod := self(t, "db", other)
		require.NoError(t, os.WriteFile(filepath.Join(d.dir, "db"), append([]byte("SQLite format 3"), make([]byte, 4096-15)...), 0o600))
		_, err := new(fileid.Finder).OpenFiles(noSearch, d, pod, []driver.Dir{{Name: "data", Path: d.dir}})
		return err
	}
	for _, suffix := range []string{"-journal", "-wal", "-shm"} {
		require.NoError(t, scan("db"+suffix))
		require.ErrorIs(t, scan("other"+suffix), context.Canceled)
	}
}

// A standby takes many dumps after one preflight.
func TestEachDumpSearchesForConnectionsBeforeItsPause(t *testing.T) {
	name := rand.Text() + "-wal"
	d, pod := self(t, name)
	s := &Source{Driver: d, Finder: new(fileid.Finder)}
	findsDatabase := func() bool {
		i, err := s.frozenFileInspector(t.Context(), pod, driver.Layout{}, preflight.Report{})
		require.NoError(t, err)
		i.stop() // a search of the memory would now fail
		open, err := i.open()
		require.NoError(t, err)
		require.Len(t, open, 1)
		return open[0].SQLite
	}
	require.False(t, findsDatabase())
	connection := filepath.Join(d.dir, name) + "-journal\x00"
	require.True(t, findsDatabase())
	runtime.KeepAlive(connection)
}
