package runc

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestPathsBeneathAVolume(t *testing.T) {
	outside := rootWith(t, map[string]string{"secret": "x"})
	dir := rootWith(t, map[string]string{"a/b/file": "x"})
	for name, target := range map[string]string{"inside": "a/b", "up": "../" + filepath.Base(outside), "absolute": outside, "loop": "loop", "dangling": "a/none", "own": dir} {
		require.NoError(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	for name, want := range map[string]error{
		"a/b/file": nil, "inside/file": nil, "a/../a/b": nil, ".": nil, "a/none": unix.ENOENT, "up/secret": unix.EXDEV, "absolute/secret": unix.EXDEV,
		"..": unix.EXDEV, "/etc/passwd": unix.EXDEV, "own/a": unix.EXDEV, "loop": unix.ELOOP, "dangling": unix.ENOENT,
	} {
		f, err := openBeneath(dir, name, unix.O_PATH)
		require.ErrorIs(t, err, want, name)
		if err == nil {
			f.Close()
		}
	}
	require.NoError(t, os.Chmod(dir, 0o777))
	require.NoError(t, mkdirBeneath(dir, "new/deep/"))
	info, err := os.Stat(filepath.Join(dir, "new/deep"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o777), info.Mode().Perm(), "as the volume, whatever the umask")
	require.ErrorIs(t, mkdirBeneath(dir, "up/new"), unix.EXDEV)
	require.NoFileExists(t, filepath.Join(outside, "new"))
	require.Error(t, mkdirBeneath(dir, "dangling/x"))
}

func rootWith(t *testing.T, files map[string]string) string {
	root := t.TempDir()
	for name, content := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(content), 0o644))
	}
	return root
}
