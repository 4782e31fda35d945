package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Whatever the other store claims, no more is skipped than a file has.
func FuzzCompare(f *testing.F) {
	s, c := made(f, "noon")
	var description bytes.Buffer
	require.NoError(f, s.Describe(f.Context(), c.Name, c.Node, &description))
	f.Add(description.Bytes())
	f.Add(bytes.Repeat(description.Bytes(), 2))
	f.Add([]byte(`{"path":"../x","at":-1}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		arrived, err := s.Compare(c.Name, bytes.NewReader(data))
		if err != nil {
			return
		}
		require.Len(t, arrived, len(c.Files))
		for _, file := range c.Files {
			require.LessOrEqual(t, arrived[file.Path], file.Size)
		}
	})
}

func TestCompareRefusesLongLines(t *testing.T) {
	s, c := made(t, "noon")
	_, err := s.Compare(c.Name, strings.NewReader(`{"path":"`+strings.Repeat("a", 1<<20)+`"}`))
	require.ErrorContains(t, err, "too long")
}

// An archive yields an intact checkpoint or leaves nothing.
func FuzzImport(f *testing.F) {
	source, _ := made(f, "noon")
	var archive bytes.Buffer
	require.NoError(f, source.Export(f.Context(), "noon", &archive))
	f.Add(archive.Bytes())
	r, err := decompressed(bytes.NewReader(archive.Bytes()))
	require.NoError(f, err)
	plain, err := io.ReadAll(r)
	require.NoError(f, errors.Join(err, r.Close()))
	f.Add(plain)
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := Open(t.TempDir())
		require.NoError(t, err)
		if c, err := s.Import(t.Context(), "", bytes.NewReader(data), anyOne); err == nil {
			require.NoError(t, s.Verify(t.Context(), c.Name))
			return
		}
		left, err := os.ReadDir(s.dir)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}
