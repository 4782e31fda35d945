package fileid

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSQLiteIsRecognized(t *testing.T) {
	const lock = "1: POSIX  ADVISORY  READ 487 fe:00:998 "
	page := func(start string) []byte { return append([]byte(start), make([]byte, sqlitePage-len(start))...) }
	encrypted := make([]byte, sqlitePage)
	_, err := rand.NewChaCha8([32]byte{}).Read(encrypted)
	require.NoError(t, err)
	for name, c := range map[string]struct {
		descriptor
		content []byte
		want    verdict
	}{
		"the header":         {descriptor{path: "/state"}, page(sqliteMagic), yes},
		"a clear name":       {descriptor{path: "/vault.sqlite"}, encrypted, yes},
		"a reader's lock":    {descriptor{lock: lock + "1073741826 1073742335"}, encrypted, yes},
		"a writer's lock":    {descriptor{lock: lock + "1073741824 1073742335"}, encrypted, yes},
		"a new one":          {descriptor{path: "/new.db"}, nil, yes},
		"empty":              {descriptor{path: "/tmp/tmpx1"}, nil, maybe},
		"encrypted":          {descriptor{path: "/dev/shm/vault"}, encrypted, maybe},
		"a longer lock":      {descriptor{lock: lock + "1073741824 EOF"}, encrypted, no},
		"a lock file":        {descriptor{path: "/lock", lock: lock + "0 EOF"}, nil, no},
		"another database":   {descriptor{path: "/Thumbs.db"}, page("other"), no},
		"a part of a page":   {descriptor{path: "/text.sqlite"}, []byte("select 1"), no},
		"a journal's suffix": {descriptor{path: "/travel-journal"}, encrypted, maybe},
	} {
		c.link, c.size = filepath.Join(t.TempDir(), "file"), int64(len(c.content))
		require.NoError(t, os.WriteFile(c.link, c.content, 0o600))
		got, err := c.isSQLite()
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}

func TestSearcherFindsATextAcrossWrites(t *testing.T) {
	longest := "/" + strings.Repeat("n", 255)
	data := []byte("/a" + journalSuffix + "/b-journal, " + longest + journalSuffix)
	for size := 1; size <= len(data); size++ {
		var found []string
		s := &searcher{text: journalSuffix, found: func(before []byte) { found = append(found, string(before)) }}
		for chunk := range slices.Chunk(data, size) {
			_, err := s.Write(chunk)
			require.NoError(t, err)
		}
		require.Equal(t, []string{"/a", longest}, found, size)
	}
}

// A pod closes a file during the scan, and a pipe gets its descriptor.
func TestSQLiteCheckLeavesAPipeAlone(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	_, err = w.WriteString(sqliteMagic)
	require.NoError(t, err)
	_, err = descriptor{link: fmt.Sprint("/proc/self/fd/", r.Fd()), size: sqlitePage}.isSQLite()
	require.ErrorIs(t, err, os.ErrNotExist)
	require.NoError(t, w.Close())
	n, err := r.Read(make([]byte, sqlitePage))
	require.NoError(t, err)
	require.Equal(t, len(sqliteMagic), n)
}
