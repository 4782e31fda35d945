package identity

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
)

func TestAssess(t *testing.T) {
	volume, shm := driver.Dir{Name: "volume/data", Path: t.TempDir()}, driver.Dir{Name: "/dev/shm", Path: t.TempDir()}
	for name, c := range map[string]struct {
		policy Policy
		file   File
		want   change
		image  bool
	}{
		"a followed log":          {file: File{Dir: volume}, want: bothChange},
		"a lock file":             {file: File{Dir: volume, Log: true, Locked: true}, want: bothChange},
		"its own log":             {file: File{Dir: volume, Log: true}},
		"a temporary file":        {file: File{Dir: volume, Deleted: true}},
		"shared memory":           {file: File{Dir: shm}},
		"a database":              {file: File{Dir: volume, SQLite: true, Inode: 99}, want: databaseDevice, image: true},
		"with a 64-bit number":    {file: File{Dir: volume, SQLite: true, Inode: 1 << 63}, want: databaseBeyond, image: true},
		"late in a tmpfs":         {file: File{Dir: shm, SQLite: true, Inode: criu.MaxTmpfsInode + 1}, want: databaseBeyond},
		"turned off":              {policy: Off, file: File{Dir: volume, Locked: true}},
		"turned off, with SQLite": {policy: Off, file: File{Dir: volume, SQLite: true}, want: databaseOff},
		"annotated, deleted":      {policy: Keep, file: File{Dir: volume, Deleted: true, Inode: 99}, want: inodeBeyond, image: true},
		"annotated, in memory":    {policy: Keep, file: File{Dir: shm, Inode: 99}, want: deviceChanges, image: true},
	} {
		t.Run(name, func(t *testing.T) {
			c.file.Who, c.file.Path = "tail in container logs", "/data/x"
			r, err := c.policy.Assess([]File{c.file}, []driver.Dir{volume}, []driver.Dir{shm})
			require.NoError(t, err)
			require.Equal(t, c.image, len(r.Images) == 1)
			if c.image {
				require.Len(t, r.Uses, 1, "an older target must be warned of")
			}
			if c.want == "" {
				require.Empty(t, r.Warnings)
				return
			}
			require.Len(t, r.Warnings, 1)
			require.Regexp(t, "^tail in container logs has .*/data/x open: ", r.Warnings[0])
			require.Contains(t, r.Warnings[0], c.want)
		})
	}
}

func TestSQLiteIsRecognized(t *testing.T) {
	page := func(start string) []byte { return append([]byte(start), make([]byte, sqlitePage-len(start))...) }
	for name, c := range map[string]struct {
		content []byte
		want    bool
	}{
		"state": {page(sqliteMagic), true}, "new.db": {nil, true}, "encrypted.sqlite": {page("noise"), true},
		"bolt.db": {page("other"), false}, "lock": {nil, false}, "text.sqlite": {[]byte("select 1"), false},
	} {
		path := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(path, c.content, 0o600))
		require.Equal(t, c.want, isSQLite(path, path, int64(len(c.content))), name)
	}
}

// A pod closes a file during the scan, and a pipe gets its descriptor.
func TestSQLiteCheckLeavesAPipeAlone(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	_, err = w.WriteString(sqliteMagic)
	require.NoError(t, err)
	require.False(t, isSQLite(fmt.Sprint("/proc/self/fd/", r.Fd()), "state", sqlitePage))
	require.NoError(t, w.Close())
	n, err := r.Read(make([]byte, sqlitePage))
	require.NoError(t, err)
	require.Equal(t, len(sqliteMagic), n)
}
