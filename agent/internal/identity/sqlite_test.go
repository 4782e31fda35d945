package identity

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestSQLiteIsRecognized(t *testing.T) {
	const lock, flag = "1: POSIX  ADVISORY  READ 487 fe:00:998 ", unix.O_NOFOLLOW
	const never, withSQLite, always = 0, 1, 2
	page := func(start string) []byte { return append([]byte(start), make([]byte, sqlitePage-len(start))...) }
	encrypted := make([]byte, sqlitePage)
	_, err := rand.NewChaCha8([32]byte{}).Read(encrypted)
	require.NoError(t, err)
	for name, c := range map[string]struct {
		descriptor
		content []byte
		want    int
	}{
		"the header":          {descriptor{path: "/state"}, page(sqliteMagic), always},
		"a new one":           {descriptor{path: "/new.db"}, nil, always},
		"a clear name":        {descriptor{path: "/vault.sqlite"}, encrypted, always},
		"a reader's lock":     {descriptor{lock: lock + "1073741826 1073742335"}, encrypted, always},
		"a writer's lock":     {descriptor{lock: lock + "1073741824 1073742335"}, encrypted, always},
		"empty and private":   {descriptor{path: "/state", flags: flag, mode: 0o600}, nil, withSQLite},
		"encrypted":           {descriptor{path: "/tmp/vault", flags: flag, mode: 0o644}, encrypted, withSQLite},
		"an old SQLCipher":    {descriptor{path: "/vault.db"}, encrypted, withSQLite},
		"a longer lock":       {descriptor{lock: lock + "1073741824 EOF"}, encrypted, never},
		"a lock file":         {descriptor{path: "/lock", flags: flag, lock: lock + "0 EOF"}, nil, never},
		"an empty file":       {descriptor{path: "/state"}, nil, never},
		"a download":          {descriptor{path: "/film.part"}, encrypted, never},
		"another database":    {descriptor{path: "/Thumbs.db", flags: flag}, page("other"), never},
		"a part of a page":    {descriptor{path: "/text.sqlite"}, []byte("select 1"), never},
		"a temporary file":    {descriptor{path: "/data/tmpx1", flags: flag, mode: 0o600}, nil, never},
		"shared memory":       {descriptor{path: "/dev/shm/ring", flags: flag, mode: 0o644}, encrypted, never},
		"a truncated journal": {descriptor{path: "/state-journal", flags: flag}, nil, never},
	} {
		c.link, c.size = filepath.Join(t.TempDir(), "file"), int64(len(c.content))
		require.NoError(t, os.WriteFile(c.link, c.content, 0o600))
		require.Equal(t, c.want != never, c.isSQLite(func() bool { return true }), name)
		require.Equal(t, c.want == always, c.isSQLite(func() bool { return false }), name)
	}
}

func TestSQLiteIsFoundAnywhereInAProgram(t *testing.T) {
	for _, offset := range []int{0, codeChunk - len(sqliteMessage), codeChunk - 1, codeChunk, 3*codeChunk - 5} {
		before := strings.Repeat("\x00", offset)
		require.True(t, containsSQLite(strings.NewReader(before+sqliteMessage)), offset)
		require.False(t, containsSQLite(strings.NewReader(before+sqliteMessage[1:])), offset)
	}
}

// A pod closes a file during the scan, and a pipe gets its descriptor.
func TestSQLiteCheckLeavesAPipeAlone(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	_, err = w.WriteString(sqliteMagic)
	require.NoError(t, err)
	require.False(t, descriptor{link: fmt.Sprint("/proc/self/fd/", r.Fd()), size: sqlitePage}.isSQLite(nil))
	require.NoError(t, w.Close())
	n, err := r.Read(make([]byte, sqlitePage))
	require.NoError(t, err)
	require.Equal(t, len(sqliteMagic), n)
}
