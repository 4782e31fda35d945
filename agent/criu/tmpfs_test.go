package criu

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestTmpfsComesBackAsItWas(t *testing.T) {
	from, to, images := t.TempDir(), t.TempDir(), t.TempDir()
	when := time.Unix(1_700_000_000, 123_456_789)
	require.NoError(t, os.Mkdir(filepath.Join(from, "dir"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(from, "dir", "file"), []byte("content"), 0o600))
	require.NoError(t, os.Chmod(filepath.Join(from, "dir", "file"), os.ModeSetuid|0o751))
	require.NoError(t, os.Symlink("dir/file", filepath.Join(from, "link")))
	require.NoError(t, unix.Mkfifo(filepath.Join(from, "fifo"), 0o622))
	require.NoError(t, os.Chtimes(filepath.Join(from, "dir", "file"), when, when))
	require.NoError(t, os.Link(filepath.Join(from, "dir", "file"), filepath.Join(from, "same")))
	require.NoError(t, os.WriteFile(filepath.Join(from, "sparse"), []byte("a"), 0o600))
	require.NoError(t, os.Truncate(filepath.Join(from, "sparse"), 1<<20))
	require.NoError(t, os.Chmod(from, os.ModeSetgid|0o770))

	require.NoError(t, PackTmpfs(images, map[string]string{"/dev/shm": from}, nil))
	require.FileExists(t, filepath.Join(images, "tmpfs-dev-shm.tar"))
	for range 2 { // the second attempt finds what the first has left
		require.NoError(t, UnpackTmpfs(images, map[string]string{"/dev/shm": to, "/other": to}, ""))
	}

	data, err := os.ReadFile(filepath.Join(to, "link"))
	require.NoError(t, err)
	require.Equal(t, "content", string(data))
	info, err := os.Stat(filepath.Join(to, "dir", "file"))
	require.NoError(t, err)
	require.True(t, info.ModTime().Equal(when), info.ModTime())
	require.Equal(t, os.ModeSetuid|0o751, info.Mode())
	same, err := os.Stat(filepath.Join(to, "same"))
	require.NoError(t, err)
	require.True(t, os.SameFile(info, same))
	info, err = os.Stat(filepath.Join(to, "sparse"))
	require.NoError(t, err)
	require.EqualValues(t, 1<<20, info.Size())
	require.Less(t, info.Sys().(*syscall.Stat_t).Blocks*512, info.Size()/2)
	info, err = os.Stat(to)
	require.NoError(t, err)
	require.Equal(t, os.ModeDir|os.ModeSetgid|0o770, info.Mode())
	info, err = os.Stat(filepath.Join(to, "fifo"))
	require.NoError(t, err)
	require.NotZero(t, info.Mode()&os.ModeNamedPipe)
}

func TestUntouchedTmpfsHasNoImage(t *testing.T) {
	images, dir := t.TempDir(), t.TempDir()
	for want, mode := range []os.FileMode{os.ModeSticky | 0o777, 0o700} {
		require.NoError(t, os.Chmod(dir, mode))
		require.NoError(t, PackTmpfs(images, map[string]string{"/dev/shm": dir}, nil))
		entries, err := os.ReadDir(images)
		require.NoError(t, err)
		require.Len(t, entries, want)
	}
}

func TestTmpfsEntriesStayInside(t *testing.T) {
	outside := t.TempDir()
	for name, entries := range map[string][]tar.Header{
		"parent":              {{Name: "../evil", Typeflag: tar.TypeReg}},
		"absolute":            {{Name: filepath.Join(outside, "evil"), Typeflag: tar.TypeReg}},
		"through a link":      {{Name: "link", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "link/evil", Typeflag: tar.TypeReg}},
		"over a link":         {{Name: "link", Typeflag: tar.TypeSymlink, Linkname: filepath.Join(outside, "evil")}, {Name: "link", Typeflag: tar.TypeReg}},
		"fifo through a link": {{Name: "link", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "link/evil", Typeflag: tar.TypeFifo}},
		"device":              {{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3}},
		"hard link":           {{Name: "hard", Typeflag: tar.TypeLink, Linkname: "/etc/passwd"}},
		"the root itself":     {{Name: ".", Typeflag: tar.TypeReg}},
	} {
		t.Run(name, func(t *testing.T) {
			var image bytes.Buffer
			w := tar.NewWriter(&image)
			for _, h := range entries {
				require.NoError(t, w.WriteHeader(&h))
			}
			require.NoError(t, w.Close())
			require.Error(t, unpack(bytes.NewReader(image.Bytes()), t.TempDir(), nil))
			left, err := os.ReadDir(outside)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
	require.Error(t, unpack(bytes.NewReader([]byte("not a tar file")), t.TempDir(), nil))
}

// A file whose content was left out gets it from the file that was supplied. On the same file system that file is
// linked, not copied.
func TestTmpfsTakesFilesThatWereLeftOut(t *testing.T) {
	from, to, images, shared := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	content := bytes.Repeat([]byte("content "), 1000)
	for _, name := range []string{"here", "elsewhere", "small"} {
		require.NoError(t, os.WriteFile(filepath.Join(from, name), content[:len(content)/len(name)*4], 0o640))
	}
	large := func(f os.FileInfo) bool { return f.Name() != "small" }
	require.NoError(t, PackTmpfs(images, map[string]string{"/dev/shm": from}, large))
	packed, err := os.ReadFile(filepath.Join(images, "tmpfs-dev-shm.tar"))
	require.NoError(t, err)
	require.Equal(t, 800, bytes.Count(packed, []byte("content ")), "the small one's")

	here, err := os.OpenFile(to, unix.O_TMPFILE|os.O_RDWR, 0o600)
	require.NoError(t, err)
	defer here.Close()
	fd, err := unix.MemfdCreate("elsewhere", unix.MFD_CLOEXEC)
	require.NoError(t, err)
	elsewhere := os.NewFile(uintptr(fd), "elsewhere")
	defer elsewhere.Close()
	for name, f := range map[string]*os.File{"here": here, "elsewhere": elsewhere} {
		_, err := f.Write(append(bytes.Clone(content), make([]byte, 4096)...)) // whole pages
		require.NoError(t, err)
		info, err := os.Stat(filepath.Join(from, name))
		require.NoError(t, err)
		link := LeftFile("/dev/shm", int(info.Sys().(*syscall.Stat_t).Ino))
		require.NoError(t, os.Symlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), filepath.Join(shared, link)))
	}
	require.NoError(t, UnpackTmpfs(images, map[string]string{"/dev/shm": to}, shared))
	for _, name := range []string{"here", "elsewhere", "small"} {
		want, err := os.ReadFile(filepath.Join(from, name))
		require.NoError(t, err)
		got, err := os.ReadFile(filepath.Join(to, name))
		require.NoError(t, err)
		require.Equal(t, want, got, name)
		info, err := os.Stat(filepath.Join(to, name))
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o640), info.Mode(), name)
	}
	made, err := here.Stat()
	require.NoError(t, err)
	taken, err := os.Stat(filepath.Join(to, "here"))
	require.NoError(t, err)
	require.True(t, os.SameFile(made, taken), "it wasn't copied")
	require.Error(t, UnpackTmpfs(images, map[string]string{"/dev/shm": t.TempDir()}, t.TempDir()), "it is missing")
}
