//go:build root

package inodes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func copyFiles(_ context.Context, from, to string) error { return os.CopyFS(to, os.DirFS(from)) }

// An image would replace the directory, and so empty the operator's disk.
func TestAMountPointGetsNoImage(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	defer unix.Unmount(dir, 0)
	require.ErrorContains(t, Ensure(t.Context(), dir, Layout{Inodes: minInodes}, copyFiles), "is a mount point")
	require.ErrorContains(t, UsableFor(filepath.Join(dir, "data")), dir+" is a mount point", "an image would hide the disk")
}

func TestAnImageHasTheMountFlagsOfItsDisk(t *testing.T) {
	disk := t.TempDir()
	require.NoError(t, unix.Mount("tmpfs", disk, "tmpfs", unix.MS_NOEXEC, ""))
	defer unix.Unmount(disk, unix.MNT_DETACH)
	dir := filepath.Join(disk, "volume", "data")
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, Ensure(t.Context(), dir, Layout{Inodes: minInodes}, copyFiles))
	defer Unmount(dir)
	var st unix.Statfs_t
	require.NoError(t, unix.Statfs(dir, &st))
	require.EqualValues(t, unix.EXT4_SUPER_MAGIC, st.Type)
	require.NotZero(t, st.Flags&unix.ST_NOEXEC)
}

func TestImageLifetime(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	file := filepath.Join(dir, "table")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(file, []byte("rows"), 0o600))
	t.Cleanup(func() { Unmount(dir) })
	requireFile := func() {
		t.Helper()
		content, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, "rows", string(content))
	}
	layout, device := Layout{Inodes: minInodes, Root: 70001}, Device(dir)
	requireLayout := func() {
		t.Helper()
		requireFile()
		has, err := LayoutOf(dir)
		require.NoError(t, err)
		require.Equal(t, layout, has)
	}

	full := errors.New("the disk is full")
	require.ErrorIs(t, Ensure(t.Context(), dir, layout, func(context.Context, string, string) error { return full }), full)
	require.False(t, OnImage(dir))
	requireFile()

	require.NoError(t, Ensure(t.Context(), dir, layout, copyFiles))
	requireLayout()
	require.Equal(t, device, Device(dir))

	require.NoError(t, Unmount(dir)) // as a reboot does
	require.Error(t, os.MkdirAll(dir, 0o700), "an older agent must not start the pod with an empty volume")
	require.NoError(t, Mount(dir))
	requireLayout()
	require.Equal(t, device, Device(dir))

	layout = Layout{Inodes: 2 * minInodes, Root: minInodes + 1} // from a host with a larger disk
	require.NoError(t, Ensure(t.Context(), dir, layout, copyFiles))
	requireLayout()

	held, err := os.Open(file)
	require.NoError(t, err)
	cached, last := filepath.Join(t.TempDir(), "cached"), Device(dir)
	require.NoError(t, Extract(dir, cached))
	image, err := os.Open(cached)
	require.NoError(t, err)
	require.ErrorIs(t, lock(image), unix.EWOULDBLOCK, "it must not be mounted twice")
	require.NoError(t, errors.Join(image.Close(), held.Close()))
	require.NoError(t, Install(dir, cached))
	requireLayout()

	require.NoError(t, Remove(dir))
	require.NoFileExists(t, file)
	require.Eventually(t, func() bool { // udev may have them open for a moment
		Sweep()
		for _, device := range []uint64{device, last} {
			if _, err := os.Stat(fmt.Sprint("/sys/block/loop", unix.Minor(device))); err == nil {
				return false
			}
		}
		return true
	}, releaseTimeout, releaseTimeout/1000)
}

func birthOf(t *testing.T, path string) Birth {
	t.Helper()
	var st unix.Statx_t
	require.NoError(t, unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &st))
	return Birth{Inode: st.Ino, From: st.Btime.Sec*1e9 + int64(st.Btime.Nsec)}
}

func TestSetBirths(t *testing.T) {
	for _, features := range []string{"64bit,metadata_csum", "64bit,metadata_csum,metadata_csum_seed", "uninit_bg"} {
		t.Run(features, func(t *testing.T) {
			dir, config := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "mke2fs.conf")
			require.NoError(t, os.WriteFile(config, []byte("[fs_types]\next4 = {\nfeatures = has_journal,extent,flex_bg,"+features+"\n}\n"), 0o600))
			t.Setenv("MKE2FS_CONFIG", config)
			require.NoError(t, os.Mkdir(dir, 0o700))
			require.NoError(t, Ensure(t.Context(), dir, Layout{Inodes: minInodes, Root: 9_000_001}, copyFiles))
			defer Unmount(dir)
			device, b := Device(dir), birthOf(t, dir)
			for _, year := range []int{1969, 2020, 2040, 2110} {
				b.To = time.Date(year, 1, 2, 3, 4, 5, 999_999_999, time.UTC).UnixNano()
				require.NoError(t, SetBirths(t.Context(), dir, []Birth{b}))
				b.From = b.To
				require.Equal(t, b.To, birthOf(t, dir).From)
			}
			require.ErrorContains(t, SetBirths(t.Context(), dir, []Birth{{Inode: b.Inode, From: 1, To: 2}}), "does not hold")

			user, err := os.Open(dir)
			require.NoError(t, err)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			require.ErrorContains(t, SetBirths(ended, dir, []Birth{{Inode: b.Inode, From: b.From, To: 2}}), "uses the volume")
			require.NoError(t, user.Close())
			require.Equal(t, b.From, birthOf(t, dir).From, "a failure must leave the image mounted and unchanged")
			require.Equal(t, device, Device(dir))

			require.NoError(t, Unmount(dir))
			out, err := exec.CommandContext(t.Context(), "e2fsck", "-fn", filepath.Join(filepath.Dir(dir), imageName)).CombinedOutput()
			require.NoError(t, err, "%s", out)
		})
	}
}
