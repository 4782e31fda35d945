//go:build root

package criu

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestTmpfsFilesKeepTheirInodeNumbers(t *testing.T) {
	mount := func() string {
		dir := t.TempDir()
		require.NoError(t, unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOEXEC, "size=1m"))
		t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
		return dir
	}
	inode := func(dir, name string) uint64 {
		info, err := os.Lstat(filepath.Join(dir, name))
		require.NoError(t, err)
		return info.Sys().(*syscall.Stat_t).Ino
	}
	from := mount()
	require.NoError(t, os.WriteFile(filepath.Join(from, "early"), []byte("early"), 0o600))
	require.NoError(t, skipInodes(from, 7))
	require.NoError(t, os.Mkdir(filepath.Join(from, "dir"), 0o700))
	require.NoError(t, os.Rename(filepath.Join(from, "early"), filepath.Join(from, "dir/early"))) // older than its directory
	require.NoError(t, os.Symlink("dir", filepath.Join(from, "a-link")))
	require.NoError(t, skipInodes(from, 2*cheapInode))
	require.NoError(t, os.WriteFile(filepath.Join(from, "late"), []byte("late"), 0o600))
	cheap := []string{"dir/early", "dir", "a-link"}

	t.Run("low numbers of every pod", func(t *testing.T) {
		to, images := mount(), t.TempDir()
		require.NoError(t, PackTmpfs(images, map[string]string{"/m": from}, nil))
		require.NoError(t, UnpackTmpfs(images, map[string]string{"/m": to}, ""))
		for _, name := range cheap {
			require.Equal(t, inode(from, name), inode(to, name), name)
		}
		require.Less(t, inode(to, "late"), uint64(cheapInode), "no time is spent on the rest")
	})

	t.Run("after pages have arrived", func(t *testing.T) {
		to, images, shared := mount(), t.TempDir(), t.TempDir()
		pages, err := os.OpenFile(to, unix.O_TMPFILE|os.O_RDWR, 0o600)
		require.NoError(t, err)
		defer pages.Close()
		_, err = pages.WriteString("late")
		require.NoError(t, err)
		require.NoError(t, os.Symlink(fmt.Sprint("/proc/self/fd/", pages.Fd()), filepath.Join(shared, LeftFile("/m", int(inode(from, "late"))))))
		leave := func(f fs.FileInfo) bool { return f.Name() == "late" }
		require.NoError(t, PackTmpfsWithInodes(images, map[string]string{"/m": from}, leave, func(string) (uint64, error) { return MaxTmpfsInode, nil }))
		require.NoError(t, UnpackTmpfs(images, map[string]string{"/m": to}, shared))
		for _, name := range append(cheap, "late") {
			require.Equal(t, inode(from, name), inode(to, name), name)
		}
		content, err := os.ReadFile(filepath.Join(to, "late"))
		require.NoError(t, err)
		require.Equal(t, "late", string(content))
		var want, got unix.Statfs_t
		require.NoError(t, unix.Statfs(from, &want))
		require.NoError(t, unix.Statfs(to, &got))
		require.Equal(t, []int64{want.Flags, int64(want.Blocks)}, []int64{got.Flags, int64(got.Blocks)}, "flags and size of the new mount")
	})
}
