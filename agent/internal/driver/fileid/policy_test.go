package fileid

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// Dovecot has its mail on a volume, and its configuration open on the root file system.
func TestKeepWarnsOfTheRootFileSystemOnlyWithEvidence(t *testing.T) {
	root := driver.Dir{Name: driver.RootPrefix + "mail", Path: t.TempDir()}
	r, err := Keep.Assess([]File{{Dir: root, Inode: 99, Path: "/users"}, {Dir: root, Inode: 99, Path: "/lock", Locked: true}}, []driver.Dir{root}, nil)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(r.Notes), "/users open: its device number changes")
	require.Regexp(t, `/lock open: its device number changes.*\(move such files to a named volume\)]`, fmt.Sprint(r.Warnings))
}

func TestKeepRecommendsNoVolumeForAFileOnOne(t *testing.T) {
	volume := driver.Dir{Name: "volume/data", Path: t.TempDir()}
	r, err := Keep.Assess([]File{{Dir: volume, Inode: 99, Path: "/db", SQLite: true}, {Dir: volume, Inode: 98, Path: "/lock"}}, []driver.Dir{volume}, nil)
	require.NoError(t, err)
	require.Empty(t, r.Harms[0].Fix)
	require.NotContains(t, r.Warnings[0], "(")
}
