package identity

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
)

func TestAssess(t *testing.T) {
	volume, shm := driver.Dir{Name: "volume/data", Path: t.TempDir()}, driver.Dir{Name: "/dev/shm", Path: t.TempDir()}
	for name, c := range map[string]struct {
		policy Policy
		file   File
		want   string // the class or the name of the finding, and its effect
		image  bool
	}{
		"a data file":             {file: File{Dir: volume}, want: "note: its inode and device numbers change"},
		"a followed log":          {file: File{Dir: volume, Path: "/data/a.log", ReadOnly: true}, want: "warning: its inode number changes"},
		"a lock file":             {file: File{Dir: volume, Log: true, Locked: true}, want: "note: its inode and device numbers change"},
		"its own log":             {file: File{Dir: volume, Log: true}},
		"a temporary file":        {file: File{Dir: volume, Deleted: true}},
		"shared memory":           {file: File{Dir: shm}},
		"a database":              {file: File{Dir: volume, SQLite: true, Inode: 99}, want: "sqlite: its device number changes", image: true},
		"with a 64-bit number":    {file: File{Dir: volume, SQLite: true, Inode: 1 << 63}, want: "sqlite: its inode number changes", image: true},
		"in a tmpfs":              {file: File{Dir: shm, SQLite: true, Inode: 99}, want: "sqlite: its device number changes"},
		"late in a tmpfs":         {file: File{Dir: shm, SQLite: true, Inode: criu.MaxTmpfsInode + 1}, want: "sqlite: its inode number changes"},
		"a mailbox":               {file: File{Dir: volume, Path: "/mail/dovecot.index.log"}, want: "dovecot: its inode number changes"},
		"a search index":          {file: File{Dir: volume, Path: "/data/write.lock", Locked: true}, want: "birth-time: its birth time changes"},
		"a shared file":           {file: File{Dir: volume, Who: "smbd"}, want: "samba: its inode number changes"},
		"Samba's own":             {file: File{Dir: volume, Who: "smbd", Path: "/run/locking.tdb"}, want: "note: its inode and device numbers change"},
		"a write lease":           {file: File{Dir: volume, Leased: true}, want: "write-lease: copying it breaks"},
		"turned off":              {policy: Off, file: File{Dir: volume, Locked: true}},
		"turned off, with SQLite": {policy: Off, file: File{Dir: volume, SQLite: true}, want: "sqlite: its inode number changes"},
		"annotated, deleted":      {policy: Keep, file: File{Dir: volume, Deleted: true, Inode: 99}, want: "note: its inode number changes", image: true},
		"annotated, in memory":    {policy: Keep, file: File{Dir: shm, Inode: 99}, want: "note: its device number changes", image: true},
		"annotated, a lock":       {policy: Keep, file: File{Dir: shm, Inode: 99, Locked: true}, want: "warning: its device number changes", image: true},
	} {
		t.Run(name, func(t *testing.T) {
			c.file.Who, c.file.Path = cmp.Or(c.file.Who, "tail in container logs"), cmp.Or(c.file.Path, "/data/x")
			r, err := c.policy.Assess([]File{c.file}, []driver.Dir{volume}, []driver.Dir{shm})
			require.NoError(t, err)
			require.Equal(t, c.image, len(r.Images) == 1)
			if c.image {
				require.Len(t, r.Uses, 1, "an older target must be warned of")
			}
			found := map[string][]string{"note": r.Notes, "warning": r.Warnings}
			for _, h := range r.Harms {
				require.Empty(t, h.Dir, "no target would do better")
				found[string(h.Name)] = append(found[string(h.Name)], h.Reason)
			}
			require.Len(t, slices.Concat(slices.Collect(maps.Values(found))...), min(len(c.want), 1))
			if class, effect, ok := strings.Cut(c.want, ": "); ok {
				require.Regexp(t, `^\[`+c.file.Who+" has .*"+c.file.Path+" open: "+effect, fmt.Sprint(found[class]))
			}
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

func TestAnEncryptedDatabaseIsRecognizedByItsUse(t *testing.T) {
	const lock = "1: POSIX  ADVISORY  READ 487 fe:00:998 "
	for name, c := range map[string]struct {
		descriptor
		want bool
	}{
		"a reader's lock":  {descriptor{lock: lock + "1073741826 1073742335"}, true},
		"a writer's lock":  {descriptor{lock: lock + "1073741824 1073742335"}, true},
		"a longer lock":    {descriptor{lock: lock + "1073741824 EOF"}, false},
		"another lock":     {descriptor{path: "/bolt.db", flags: unix.O_NOFOLLOW, lock: lock + "0 EOF"}, false},
		"flag and name":    {descriptor{path: "/mail.db", flags: unix.O_NOFOLLOW, size: 4096}, true},
		"only the name":    {descriptor{path: "/aliases.db", size: 4096}, false},
		"only the flag":    {descriptor{pid: os.Getpid(), path: "/state", flags: unix.O_NOFOLLOW, mode: 0o644}, false},
		"a part of a page": {descriptor{path: "/mail.db", flags: unix.O_NOFOLLOW, size: 100}, false},
	} {
		require.Equal(t, c.want, c.openedBySQLite(), name)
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
