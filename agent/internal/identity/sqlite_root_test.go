//go:build root

package identity

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSQLiteIsFoundInAStaticProgram(t *testing.T) {
	other := exec.CommandContext(t.Context(), "sleep", "600")
	require.NoError(t, other.Start())
	t.Cleanup(func() { _ = other.Wait() })
	known := binaries{}
	require.True(t, known.haveSQLite(os.Getpid()), "this program contains the message, and is mapped at a low address")
	require.False(t, known.haveSQLite(other.Process.Pid))
}
