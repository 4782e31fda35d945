//go:build root

package process

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestMayStore(t *testing.T) {
	disk, err := os.MkdirTemp("/var/tmp", "drover") // /tmp may be a tmpfs
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(disk)) })
	at := func(name string) string { return filepath.Join(disk, name) }
	for _, dir := range []string{"volume", "memory", "image", "upper", "work", "root"} {
		require.NoError(t, os.Mkdir(at(dir), 0o700))
	}
	require.NoError(t, unix.Mount("memory", at("memory"), "tmpfs", 0, ""))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(at("memory"), 0)) })
	for _, name := range []string{"volume/table", "memory/table", "image/library", "image/table"} {
		require.NoError(t, os.WriteFile(at(name), []byte("rows"), 0o600))
	}
	require.NoError(t, unix.Mount("root", at("root"), "overlay", 0, fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", at("image"), at("upper"), at("work"))))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(at("root"), 0)) })

	const readWrite = unix.PROT_READ | unix.PROT_WRITE
	for name, c := range map[string]struct {
		file                     string
		opened, protection, kind int
		want                     bool
	}{
		"writable shared mapping":   {"volume/table", os.O_RDWR, readWrite, unix.MAP_SHARED, true},
		"writable after mprotect":   {"volume/table", os.O_RDWR, unix.PROT_READ, unix.MAP_SHARED, true},
		"root file, after mprotect": {"root/table", os.O_RDWR, unix.PROT_READ, unix.MAP_SHARED, true},
		"read-only image file":      {"root/library", os.O_RDONLY, unix.PROT_READ, unix.MAP_SHARED, false},
		"private mapping":           {"volume/table", os.O_RDWR, readWrite, unix.MAP_PRIVATE, false},
		"file on tmpfs":             {"memory/table", os.O_RDWR, readWrite, unix.MAP_SHARED, false},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := os.OpenFile(at(c.file), c.opened, 0)
			require.NoError(t, err)
			mapped, err := unix.Mmap(int(f.Fd()), 0, 4, c.protection, c.kind)
			require.NoError(t, err)
			defer func() { require.NoError(t, unix.Munmap(mapped)) }()
			require.NoError(t, f.Close())

			all, err := Mappings(os.Getpid())
			require.NoError(t, err)
			m := all[slices.IndexFunc(all, func(m Mapping) bool { return m.Path == at(c.file) })]
			m.Path = strings.TrimPrefix(m.Path, at("root")) // as a container sees it
			require.Equal(t, c.want, m.MayStore(os.Getpid(), at("upper")))
		})
	}
}
