//go:build root

package fileid

import (
	"crypto/rand"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSQLiteIsFoundInAStaticProgram(t *testing.T) {
	other := exec.CommandContext(t.Context(), "sleep", "600")
	require.NoError(t, other.Start())
	t.Cleanup(func() { _ = other.Wait() })
	var f Finder
	require.True(t, f.mayHaveSQLite(os.Getpid()), "this program contains the message, and is mapped at a low address")
	require.False(t, f.mayHaveSQLite(other.Process.Pid))
}

func TestMemoryIsSearchedAgainOnlyAfterForget(t *testing.T) {
	var f Finder
	files := []candidate{{pod: "u", path: "/data/" + rand.Text()}, {pod: "u", path: "/data/other"}}
	connected := func() []bool {
		found, err := f.connected(t.Context(), os.Getpid(), files)
		require.NoError(t, err)
		return found
	}
	require.Equal(t, []bool{false, false}, connected())
	journal := files[0].path + journalSuffix
	f.Forget("another pod")
	require.Equal(t, []bool{false, false}, connected())
	f.Forget("u")
	require.Equal(t, []bool{true, false}, connected())
	runtime.KeepAlive(journal)
}
