package pod

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func parsedLog(t *testing.T, content []byte) (text []byte) {
	t.Helper()
	l := &logReader{path: filepath.Join(t.TempDir(), "log"), pending: map[string][]byte{}}
	defer l.close()
	require.NoError(t, os.WriteFile(l.path, content, 0o600))
	require.NoError(t, l.read())
	l.flush()
	require.NoError(t, l.put(func(batch []byte, _ time.Time) error {
		text = append(text, batch...)
		return nil
	}))
	return text
}

// Damage in a log does not hide the lines after it.
func FuzzLogReader(f *testing.F) {
	f.Add([]byte("2025-01-02T03:04:05Z stdout P a\n2025-01-02T03:04:06.5+01:00 stderr F b\n2025"))
	f.Fuzz(func(t *testing.T, data []byte) {
		require.Contains(t, string(parsedLog(t, fmt.Appendf(nil, "%s\n2025-01-02T03:04:07Z stdout F last\n", data))), "last\n")
	})
}

func TestOverlongLogLineIsShortened(t *testing.T) {
	text := parsedLog(t, []byte("2025-01-02T03:04:05Z stdout F "+strings.Repeat("a", 3*maxPending)+"\n"))
	require.InDelta(t, maxPending, len(text), 4096)
	require.True(t, bytes.HasSuffix(text, []byte("a\n")))
}

// No name in an archive for CopyTo leaves the directory. Nothing is written, because only a container confines symbolic links.
func FuzzCopyArchive(f *testing.F) {
	for _, name := range []string{"d/f", "d/../../f", "/f", "ü/../.."} { // a non-ASCII name goes in a PAX record, which has no checksum
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		require.NoError(f, w.WriteHeader(&tar.Header{Name: name}))
		require.NoError(f, w.Close())
		f.Add(archive.Bytes())
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		_ = eachLocalEntry(t.Context(), bytes.NewReader(archive), func(h *tar.Header, _ io.Reader) error {
			require.True(t, strings.HasPrefix(filepath.Join("/to", h.Name)+"/", "/to/"), h.Name)
			return nil
		})
	})
}
