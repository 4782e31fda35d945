package main

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A copy from a pod writes nothing outside its directory. Mutated archives would fail their checksums, so the input is a list
// of entries, "type,name,link".
func FuzzUnpackInto(f *testing.F) {
	f.Add("5,d 0,d/f 2,d/l,f")
	f.Add("5,d 2,d/l,../.. 0,d/l/f")
	f.Add("5,d 0,../../../f")
	f.Fuzz(func(t *testing.T, entries string) {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for entry := range strings.FieldsSeq(entries) {
			fields := strings.Split(entry+",,", ",")
			if w.WriteHeader(&tar.Header{Typeflag: entry[0], Name: fields[1], Linkname: fields[2], Mode: 0o700}) != nil {
				return
			}
		}
		require.NoError(t, w.Close())
		outer := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(outer, "to"), 0o700))
		root, err := os.OpenRoot(filepath.Join(outer, "to"))
		require.NoError(t, err)
		defer root.Close()
		_ = unpackInto(root, "copy", tar.NewReader(&archive))
		beside, err := os.ReadDir(outer)
		require.NoError(t, err)
		require.Len(t, beside, 1)
	})
}
