package checkpoint

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// made returns a store with a checkpoint of that name.
func made(t testing.TB, name string) (*Store, Checkpoint) {
	s, err := Open(filepath.Join(t.TempDir(), "checkpoints"))
	require.NoError(t, err)
	d, err := s.Draft(name, 0)
	require.NoError(t, err)
	for path, text := range map[string]string{"images/pod.json": "{}", "images/main/pages-1.img": "memory", "images/side/pages-1.img": "", "files/0": "files"} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(d.Dir, path)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(d.Dir, path), []byte(text), 0o600))
	}
	c, err := d.Commit(t.Context(), Checkpoint{
		Pod:  state.Pod{Name: "redis", UID: "u1", Manifest: []byte("{}"), Containers: []state.Container{{Name: "main", Image: "redis:7", Config: []byte("{}")}, {Name: "side", Config: []byte("{}")}}},
		Node: "ams", Taken: time.Unix(1, 0).UTC(), Paused: time.Second,
	})
	require.NoError(t, err)
	return s, c
}

func TestCheckpointsAreKept(t *testing.T) {
	s, c := made(t, "noon")
	require.EqualValues(t, 13, c.Size())
	_, err := s.Draft("noon", 0)
	require.ErrorIs(t, err, ErrExists)
	for _, name := range []string{"", "..", "a/b", "A", "x.draft"} {
		_, err := s.Draft(name, 0)
		require.Error(t, err, name)
	}
	_, err = s.Draft("full", 1<<60)
	require.ErrorIs(t, err, ErrFull)

	unfinished, err := s.Draft("dawn", 0)
	require.NoError(t, err)
	_, err = s.Draft("dawn", 0)
	require.ErrorIs(t, err, ErrExists, "somebody makes it")
	s, err = Open(s.dir) // as the next process would
	require.NoError(t, err)
	require.NoDirExists(t, unfinished.Dir)
	all, err := s.List()
	require.NoError(t, err)
	require.Equal(t, []Checkpoint{c}, all)

	require.NoError(t, s.Verify(t.Context(), "noon"))
	require.NoError(t, os.WriteFile(filepath.Join(s.Dir("noon"), "files", "0"), []byte("filez"), 0o600))
	require.ErrorContains(t, s.Verify(t.Context(), "noon"), "damaged")
	require.NoError(t, s.Remove("noon"))
	require.ErrorIs(t, s.Remove("noon"), ErrNotFound)
	left, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func anyOne(Checkpoint) error { return nil }

func TestArchives(t *testing.T) {
	s, c := made(t, "noon")
	var archive bytes.Buffer
	require.NoError(t, s.Export(t.Context(), "noon", &archive))
	_, err := s.Import(t.Context(), "", bytes.NewReader(archive.Bytes()), anyOne)
	require.ErrorIs(t, err, ErrExists)
	again, err := s.Import(t.Context(), "again", bytes.NewReader(archive.Bytes()), anyOne)
	require.NoError(t, err)
	c.Name = "again"
	require.Equal(t, c, again)
	require.NoError(t, s.Verify(t.Context(), "again"))

	cut := archive.Bytes()[:archive.Len()-20]
	_, err = s.Import(t.Context(), "cut", bytes.NewReader(cut), anyOne)
	require.Error(t, err)
	_, err = s.Get("cut")
	require.ErrorIs(t, err, ErrNotFound)
	left, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Len(t, left, 2, "nothing of it stays")
}

// An archive is untrusted: only the files in its record are extracted, and no name leads out of the checkpoint.
func TestArchivesThatAreRefused(t *testing.T) {
	s, good := made(t, "noon")
	file := good.Files[0]
	for name, change := range map[string]func(*Checkpoint){
		"out of its root":  func(c *Checkpoint) { c.Files = append(c.Files, File{Path: "../evil", Digest: file.Digest}) },
		"absolute":         func(c *Checkpoint) { c.Files = append(c.Files, File{Path: "/etc/evil", Digest: file.Digest}) },
		"the record":       func(c *Checkpoint) { c.Files = append(c.Files, File{Path: record, Digest: file.Digest}) },
		"twice":            func(c *Checkpoint) { c.Files = append(c.Files, file) },
		"of negative size": func(c *Checkpoint) { c.Files = append(c.Files, File{Path: "x", Size: -1}) },
		"too large":        func(c *Checkpoint) { c.Files = append(c.Files, File{Path: "x", Size: 1 << 60}) },
		"missing":          func(c *Checkpoint) { c.Files = append(c.Files, File{Path: "x"}) },
		"without images":   func(c *Checkpoint) { c.Files = nil },
	} {
		c := good
		c.Files = append([]File(nil), good.Files...)
		change(&c)
		data, err := json.Marshal(c)
		require.NoError(t, err)
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		require.NoError(t, w.WriteHeader(&tar.Header{Name: archiveRecord, Size: int64(len(data)), Mode: 0o600}))
		_, err = w.Write(data)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		_, err = s.Import(t.Context(), "evil", &archive, anyOne)
		require.Error(t, err, name)
	}
	_, err := s.Import(t.Context(), "evil", bytes.NewReader([]byte("no archive")), anyOne)
	require.Error(t, err)
	left, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Len(t, left, 1)
}
