package reset

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The root of a new disk is open to all, and so is a directory that isn't drover's alone.
func TestResetClearsAnOpenDirectoryOnceThatIsAllowed(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	require.ErrorContains(t, clearOut(dir), "chmod 700 "+dir)
	require.FileExists(t, filepath.Join(dir, "file"))
	require.NoError(t, os.Chmod(dir, 0o700))
	require.NoError(t, clearOut(dir))
	require.NoDirExists(t, dir)
}
