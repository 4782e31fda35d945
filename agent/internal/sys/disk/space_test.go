package disk

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWriterKeepsReserveFree(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	require.NoError(t, err)
	s := &Writer{File: f, Reserve: 1 << 60}
	defer f.Close()
	_, err = io.Copy(s, strings.NewReader("pages"))
	require.ErrorContains(t, err, "stay free")
	s.Reserve = 0
	_, err = s.Write([]byte("pages"))
	require.NoError(t, err)
}
