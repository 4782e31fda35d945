package bgp

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPasswordIsOneShortLine(t *testing.T) {
	file, longest := filepath.Join(t.TempDir(), "password"), strings.Repeat("x", 80)
	for content, want := range map[string]string{"a b\r\n": "a b", longest + "\n": longest, longest + "x": "", "\n": "", "a\nb": ""} {
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		got, err := readPassword(file)
		assert.Equal(t, want, got)
		assert.Equal(t, want == "", err != nil, "%q: %v", content, err)
	}
	_, err := readPassword(t.TempDir())
	require.ErrorContains(t, err, "not a regular file")
}
