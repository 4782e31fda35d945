package bounded

import (
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	_, err := ReadFile(path, 4)
	require.ErrorIs(t, err, fs.ErrNotExist)

	require.NoError(t, os.WriteFile(path, []byte("four"), 0o600))
	content, err := ReadFile(path, 4)
	require.NoError(t, err)
	require.Equal(t, "four", string(content))

	for _, path := range []string{path, "/dev/zero"} {
		_, err = ReadFile(path, 3)
		require.ErrorIs(t, err, ErrTooLarge)
	}
}

func TestOversizedRecordIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "record")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, MaxRecord+1))
	_, err := ReadRecord(path)
	require.ErrorIs(t, err, ErrTooLarge)
}

func TestTheLargestLimitReadsTheWholeFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "record")
	require.NoError(t, os.WriteFile(path, []byte("whole"), 0o600))
	data, err := ReadFile(path, math.MaxInt64)
	require.NoError(t, err)
	require.Equal(t, "whole", string(data))
}
