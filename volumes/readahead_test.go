package volumes

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestPackLeavesNoFileOpenNorItsAccessNoted(t *testing.T) {
	dir, long := t.TempDir(), time.Unix(1e9, 0)
	for i := range 3 * aheadFiles {
		name := filepath.Join(dir, fmt.Sprint(i))
		require.NoError(t, os.WriteFile(name, make([]byte, 16<<10), 0o600))
		require.NoError(t, os.Link(name, name+".link"))
		require.NoError(t, os.Chtimes(name, long, time.Now()))
	}
	cut, w := io.Pipe()
	failure := errors.New("the link is cut")
	cut.CloseWithError(failure)
	for to, want := range map[io.Writer]error{io.Discard: nil, w: failure} {
		_, _, err := Pack(t.Context(), to, dir, Manifest{}, nil)
		require.ErrorIs(t, err, want)
		open, err := filepath.Glob("/proc/self/fd/*")
		require.NoError(t, err)
		for _, fd := range open {
			name, _ := os.Readlink(fd) // Glob's own descriptor is already closed
			require.False(t, strings.HasPrefix(name, dir), name)
		}
	}
	var st unix.Stat_t
	require.NoError(t, unix.Stat(filepath.Join(dir, "0"), &st))
	require.Equal(t, long, time.Unix(st.Atim.Unix()))
}
