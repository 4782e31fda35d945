//go:build root

package memory

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
)

// An in-memory file is reported once, however many processes map it. Once it is deleted, it counts as memory of those
// processes.
func TestFilesInMemoryStandForThemselves(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "drover-memory-")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := start(t)
	m := p.openAs(Options{Tracking: Hash, Apart: true, Files: Files{
		Dirs: map[string]string{"shm": dir}, Pick: func(f fs.FileInfo) bool { return f.Size() > pager.PageSize },
	}})
	require.NoError(t, os.WriteFile(filepath.Join(dir, "small"), []byte("left out"), 0o600))
	require.NoError(t, os.Symlink("/etc/services", filepath.Join(dir, "elsewhere")))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "below"), 0o700))
	path := filepath.Join(dir, "below", "file")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, 100*pager.PageSize-100))
	info, err := os.Stat(path)
	require.NoError(t, err)
	file := pager.File("shm", int(info.Sys().(*syscall.Stat_t).Ino))

	a := p.do("file 100 %s", path)
	p.do("set %d 10 1", a+20*pager.PageSize)
	found := scan(t, m)
	require.Equal(t, append([]int{0}, from(20, 30)...), pagesAt(found.Written, file, 0, 100))
	require.Empty(t, pagesAt(found.Written, p.space(), a, 100))
	require.EqualValues(t, 1, p.word(m, file, 20))
	for _, r := range found.Written {
		if r.Space.Apart() {
			require.Equal(t, file, r.Space)
		}
	}

	require.NoError(t, os.Remove(path))
	found = scan(t, m)
	require.Equal(t, []pager.Space{file}, found.Ended)
	require.Equal(t, from(20, 30), pagesAt(found.Written, p.space(), a, 100))
	require.Empty(t, scan(t, m).Ended)
}
