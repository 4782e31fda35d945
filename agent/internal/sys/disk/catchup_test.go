package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCatchUpFollowsARotatedLog(t *testing.T) {
	to, from := filepath.Join(t.TempDir(), "to"), filepath.Join(t.TempDir(), "from")
	require.NoError(t, os.WriteFile(to, nil, 0o600))
	for _, content := range []string{"one\n", "one\ntwo\n", "one\ntwo\n", "three\n", "four and more\n", ""} {
		require.NoError(t, errors.Join(os.WriteFile(from, []byte(content), 0o600), CatchUp(to, from)))
		have, err := os.ReadFile(to)
		require.NoError(t, err)
		require.Equal(t, content, string(have))
	}
}
