package criu

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/bounded"
)

// An image that can be read is written back unchanged.
func FuzzReadImage(f *testing.F) {
	f.Add([]byte("magicnum\x02\x00\x00\x00ab\x00\x00\x00\x00"))
	f.Add([]byte("magicnum\xff\xff\xff\xff"))
	path := filepath.Join(f.TempDir(), "files.img")
	f.Fuzz(func(t *testing.T, data []byte) {
		require.NoError(t, os.WriteFile(path, data, 0o600))
		header, messages, err := readImage(path)
		if err != nil {
			return
		}
		require.NoError(t, writeImage(path, header, messages))
		again, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, data, again)
	})
}

func TestOversizedImageIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "files.img")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, maxImageSize+1))
	_, _, err := readImage(path)
	require.ErrorIs(t, err, bounded.ErrTooLarge)
}

// Unpacking a tmpfs ends, and writes nothing outside it. Mutated archives would fail their checksums, so the input is a list
// of entries, "type,name,link,inode".
func FuzzUnpack(f *testing.F) {
	f.Add("5,. 5,d 0,d/f 1,h,d/f 2,l,d 6,l/p 0,taken,,1")
	f.Add("2,l,.. 0,l/f")
	f.Add("0,../f")
	f.Add("6,p 6,p/q")
	f.Add("6,p 0,p/f,,1")
	f.Fuzz(func(t *testing.T, entries string) {
		var image bytes.Buffer
		w := tar.NewWriter(&image)
		for entry := range strings.FieldsSeq(entries) {
			fields := strings.Split(entry+",,,", ",")
			if w.WriteHeader(&tar.Header{
				Typeflag: entry[0], Name: fields[1], Linkname: fields[2], Mode: 0o700, Uid: os.Getuid(), Gid: os.Getgid(),
				PAXRecords: map[string]string{inodeRecord: fields[3], lengthRecord: "0"},
			}) != nil {
				return
			}
		}
		require.NoError(t, w.Close())
		outer := t.TempDir()
		dir, pages := filepath.Join(outer, "tmpfs"), filepath.Join(outer, "pages")
		require.NoError(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(pages, nil, 0o600)))
		_ = unpack(bytes.NewReader(image.Bytes()), dir, func(int) string { return pages })
		beside, err := os.ReadDir(outer)
		require.NoError(t, err)
		require.Len(t, beside, 2)
	})
}

func TestSparseEntryIsRefused(t *testing.T) {
	var image bytes.Buffer
	w := tar.NewWriter(&image)
	require.NoError(t, w.WriteHeader(&tar.Header{
		Name: "hole", Mode: 0o600, Uid: os.Getuid(), Gid: os.Getgid(),
		PAXRecords: map[string]string{"gnu.sparse.size": "1048576", "gnu.sparse.numblocks": "1", "gnu.sparse.map": "0,0"},
	}))
	require.NoError(t, w.Close())
	sparse := bytes.ReplaceAll(image.Bytes(), []byte("gnu."), []byte("GNU.")) // the writer drops the real names
	require.ErrorIs(t, unpack(bytes.NewReader(sparse), t.TempDir(), nil), errSparseEntry)
}
