//go:build root

package pod

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A pod may put a device node or a FIFO at the destination of a copy, or where user names are looked up.
func TestCopyOpensNothingButFiles(t *testing.T) {
	r, s := newRuntime(t, `mkdir /made; cd /made; echo old content > file; chown 54321:54321 file; ln -s file link
ln -s missing/../cycle cycle; ln -s loop loop; mkdir -p /other/dir; ln -s /other/dir dir; ln -s dir/../new dangling
mknod device c 1 3; mkfifo fifo; rm /etc/passwd /etc/group; mkfifo /etc/passwd /etc/group; echo up; sleep 1000`)
	start(t, r, s)
	logged(t, r, "up")
	copyTo := func(name string) error {
		var packed bytes.Buffer
		w := tar.NewWriter(&packed)
		require.NoError(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: 3, Mode: 0o640}))
		_, err := w.Write([]byte("new"))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		return r.CopyTo(limited(t), uid, main, "/made", &packed)
	}
	require.ErrorContains(t, copyTo("device"), "/made/device is not a regular file")
	require.ErrorContains(t, copyTo("fifo"), "/made/fifo is not a regular file")
	require.NoError(t, copyTo("link"))
	require.NoError(t, copyTo("another"))
	require.NoError(t, copyTo("dangling"))
	require.FileExists(t, s.Containers[0].Root+"/other/new", ".. applies after the link before it")
	require.ErrorIs(t, copyTo("cycle"), unix.ENOENT)
	require.ErrorIs(t, copyTo("loop"), unix.ELOOP)

	var out bytes.Buffer
	done := make(chan error, 1)
	go func() { done <- r.CopyFrom(limited(t), uid, main, "/made", &out) }()
	select {
	case err := <-done:
		require.NoError(t, err)
	case <-limited(t).Done():
		t.Fatal("it waits for a FIFO")
	}
	content := map[string]string{}
	for packed := tar.NewReader(&out); ; {
		h, err := packed.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		data, err := io.ReadAll(packed)
		require.NoError(t, err)
		content[h.Name] = string(data)
	}
	require.Equal(t, map[string]string{
		"made": "", "made/another": "new", "made/file": "new", "made/link": "", "made/cycle": "", "made/loop": "", "made/dir": "", "made/dangling": "",
	}, content)
}
