package volumes

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func succeed() error { return nil }

func TestAVolumesTarKeepsItsFiles(t *testing.T) {
	from, long := t.TempDir(), strings.Repeat("ü", 100)
	require.NoError(t, ReadTar(t.Context(), bytes.NewReader(tarOf(t,
		directory("."), directory("d"), regular("d/"+long, "one"), hardLink("same", "d/"+long), symlink("out", "/etc/passwd"), regular("not utf-8 \xff", ""),
		directory(aufsLinks), regular(aufsLinks+"/.wh.x", "no whiteout"), tarFile{Header: tar.Header{Name: "pipe", Typeflag: tar.TypeFifo}},
	)), from, succeed))
	require.Equal(t, "no whiteout", read(t, from, aufsLinks, ".wh.x"))
	require.NoError(t, unix.Setxattr(filepath.Join(from, "same"), "user.a=b%3D", []byte{0, 1}, 0))
	var archive bytes.Buffer
	require.NoError(t, WriteTar(t.Context(), &archive, from, succeed))

	ours, gnus := t.TempDir(), t.TempDir()
	require.NoError(t, ReadTar(t.Context(), bytes.NewReader(archive.Bytes()), ours, succeed))
	requireSameTree(t, from, ours)
	gnu := exec.Command("tar", "--xattrs", "-C", gnus, "-xpf", "-")
	gnu.Stdin = &archive
	out, err := gnu.CombinedOutput()
	require.NoError(t, err, "%s", out)
	requireSameTree(t, from, gnus)
}

func TestOnlyOneWholeTarIsRead(t *testing.T) {
	whole := tarOf(t, regular("a", "one"), regular("b", "two"))
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write(append(whole, make([]byte, 4096)...))
	require.NoError(t, errors.Join(err, z.Close()))
	require.NoError(t, ReadTar(t.Context(), bytes.NewReader(packed.Bytes()), t.TempDir(), succeed))

	bad := [][]byte{append(bytes.Clone(whole), whole...), packed.Bytes()[:packed.Len()-1], []byte("text")}
	for size := 0; size < len(whole); size += 256 {
		bad = append(bad, whole[:size])
	}
	for _, archive := range bad {
		require.ErrorIs(t, ReadTar(t.Context(), bytes.NewReader(archive), t.TempDir(), succeed), ErrCorrupt, "%d bytes", len(archive))
	}
}

func TestFailedChecksEndATar(t *testing.T) {
	dir, why := t.TempDir(), errors.New("no")
	fail := func() error { return why }
	require.ErrorIs(t, ReadTar(t.Context(), bytes.NewReader(tarOf(t, regular("a", "one"))), dir, fail), why)
	var archive bytes.Buffer
	require.ErrorIs(t, WriteTar(t.Context(), &archive, dir, fail), why)
	require.ErrorIs(t, ReadTar(t.Context(), &archive, t.TempDir(), succeed), ErrCorrupt)
}

func FuzzReadTar(f *testing.F) {
	f.Add(tarOf(f, regular("../beside", "x")))
	f.Add(tarOf(f, symlink("up", ".."), regular("up/beside", "x")))
	f.Add(tarOf(f, hardLink("h", "../beside"), regular("h", "x")))
	f.Add(tarOf(f, symlink("s", "../beside"), regular("s", "x")))
	f.Fuzz(func(t *testing.T, archive []byte) {
		outer := t.TempDir()
		dir := filepath.Join(outer, "data")
		require.NoError(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(outer, "beside"), []byte("kept"), 0o600)))
		checks := 0
		_ = ReadTar(t.Context(), bytes.NewReader(archive), dir, func() error {
			if checks++; checks > 2 {
				return ErrFull
			}
			return nil
		})
		entries, err := os.ReadDir(outer)
		require.NoError(t, err)
		require.Len(t, entries, 2)
		require.Equal(t, "kept", read(t, outer, "beside"))
	})
}
