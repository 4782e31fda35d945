package host

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStageReplacesProgramsWithoutTouchingOpenOnes(t *testing.T) {
	bin := filepath.Join(t.TempDir(), "bin")
	require.NoError(t, Stage(write(t, t.TempDir(), map[string]string{"criu": "old", "tar": "same", "lib-1/libc": "old"}), bin))
	running, err := os.Open(filepath.Join(bin, "criu"))
	require.NoError(t, err)
	defer running.Close()
	same, err := os.Stat(filepath.Join(bin, "tar"))
	require.NoError(t, err)

	require.NoError(t, Stage(write(t, t.TempDir(), map[string]string{"criu": "new", "tar": "same", "lib-2/libc": "new"}), bin))
	text, err := io.ReadAll(running)
	require.NoError(t, err)
	require.Equal(t, "old", string(text))
	now, err := os.Stat(filepath.Join(bin, "tar"))
	require.NoError(t, err)
	require.True(t, os.SameFile(same, now))
	require.Equal(t, map[string]string{"libc": "new"}, files(t, filepath.Join(bin, "lib-2")))
	require.NoError(t, os.RemoveAll(filepath.Join(bin, "lib-2")))
	require.Equal(t, map[string]string{"criu": "new", "tar": "same"}, files(t, bin))
}

func TestClearKeepsOnlyUsersData(t *testing.T) {
	dir := write(t, t.TempDir(), map[string]string{"bin/criu": "", "kubelet/pods/a": "", "kubelet/claims2": "", "kubelet/claims/m/data": "rows"})
	claims := filepath.Join(dir, "kubelet/claims")
	kept, err := Clear(dir, claims)
	require.NoError(t, err)
	require.True(t, kept)
	left, _ := filepath.Glob(dir + "/*/*")
	require.Equal(t, []string{claims}, left)
	require.Equal(t, map[string]string{"data": "rows"}, files(t, claims+"/m"))

	require.NoError(t, os.RemoveAll(claims+"/m"))
	kept, err = Clear(dir, claims)
	require.NoError(t, err)
	require.False(t, kept)
	require.NoDirExists(t, dir)
}
