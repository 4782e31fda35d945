//go:build root

package volumes

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// faithful lists the kinds of files that a file system can hold: how a pod creates each, and how it changes it after the first
// round. The image has lower/dir/{a,b}, lower/file and lower/gone.
var faithful = map[string]struct{ first, then func(root string) error }{
	"whiteout":         {remove("lower/gone"), remove("lower/dir/a")},
	"opaque directory": {again("lower/dir"), again("lower/dir")},
	"whiteout filled":  {remove("lower/file"), write("lower/file", "new")},
	"renamed directory": {
		all(mkdir("tree/x/y"), write("tree/x/y/f", "content")),
		all(rename("tree/x", "tree/z"), rename("tree", "forest")),
	},
	"directory of the image, renamed by copying": {all(again("lower/dir"), write("lower/dir/c", "c")), rename("lower/dir/c", "lower/c")},
	"hard links across directories": {
		all(mkdir("p"), mkdir("q"), write("p/one", "linked"), link("p/one", "q/two")),
		all(link("q/two", "three"), remove("p/one"), write("q/two", "changed")),
	},
	"hard link that parts": {
		all(write("one", "linked"), link("one", "two")),
		all(remove("two"), write("two", "alone")),
	},
	"sparse file": {
		all(sparse("sparse", 64<<20, 0, 9<<20, 33<<20), sparse("hole", 1<<30)),
		all(sparse("sparse", 80<<20, 70<<20), punched("sparse", 9<<20, 1<<20)),
	},
	"user attribute":     {all(write("f", ""), attribute("f", "user.note", "one")), all(attribute("f", "user.note", "two"), attribute("lower", "user.x", "\x00"))},
	"security attribute": {all(write("f", ""), attribute("f", "security.capability", "\x01\x00\x00\x02\x00\x20"+strings.Repeat("\x00", 14))), write("f2", "")},
	"access list": {
		all(write("f", ""), mkdir("d"), attribute("f", "system.posix_acl_access", accessList(7)), attribute("d", "system.posix_acl_default", accessList(5))),
		attribute("f", "system.posix_acl_access", accessList(4)),
	},
	"set-user-ID": {all(write("f", ""), owner("f", 7, 8), mode("f", unix.S_ISUID|unix.S_ISGID|0o755)), all(write("f", "longer"), mode("f", unix.S_ISUID|0o711))},
	"sticky directory and owners": {
		all(mkdir("d"), owner("d", 65534, 1<<31), mode("d", unix.S_ISVTX|0o777)),
		owner("lower/file", 1, 1<<32-2),
	},
	"nanosecond times": {all(write("f", ""), touch("f", 1<<33, 123456789)), touch("lower/dir", -5, 999_999_999)},
	"FIFO":             {node("fifo", unix.S_IFIFO|0o640, 0), mode("fifo", 0o600)},
	"socket":           {node("socket", unix.S_IFSOCK|0o700, 0), owner("socket", 3, 4)},
	"device nodes": {
		all(node("null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))), node("disk", unix.S_IFBLK|0o660, int(unix.Mkdev(259, 1<<19)))),
		all(remove("null"), node("null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 5)))),
	},
	"symbolic links":       {pointer("/etc/../\xff", "s"), all(remove("s"), pointer(strings.Repeat("x", 4095), "s"))},
	"names that are bytes": {all(write("\xff\xfe\n\t", "x"), mkdir(" "), write(" /\\,:=", "y")), remove("\xff\xfe\n\t")},
	"names of 255 bytes":   {write(strings.Repeat("n", 255), "x"), rename(strings.Repeat("n", 255), strings.Repeat("m", 255))},
	"paths of 4 KiB":       {deep("deep", 16), deep("deeper", 12)},
	"file that becomes a directory": {
		write("f", "x"), all(remove("f"), mkdir("f"), write("f/g", "y")),
	},
	"directory that becomes a file": {all(mkdir("d"), write("d/x", "")), all(remove("d"), write("d", "file"))},
	"file that nobody may open":     {all(write("f", "secret"), mode("f", 0)), write("f", "changed")},
}

// TestEveryKindOfFileMovesTwice mounts an overlay at one node, has a pod write to it, and moves it to another node and back to the
// first, which has kept what it had.
func TestEveryKindOfFileMovesTwice(t *testing.T) {
	needRoot(t)
	image := tarOf(t, directory("lower/dir"), regular("lower/dir/a", "a"), regular("lower/dir/b", "b"), regular("lower/file", "file"), regular("lower/gone", ""))
	for name, c := range faithful {
		t.Run(name, func(t *testing.T) {
			ams, fra := newStore(t), newStore(t)
			lowers := []state.Digest{digestOf(image)}
			for _, s := range []*Store{ams, fra} {
				_, err := load(t, s, "image", bytes.NewReader(image))
				require.NoError(t, err)
			}
			here := mounted(t, ams, "pod", lowers)
			require.NoError(t, c.first(here.Path))
			there, err := fra.Prepare(t.Context(), "pod", lowers)
			require.NoError(t, err)
			known, _ := ship(t, here.Upper, there.Upper, describeThere(t, there.Upper), nil)
			require.NoError(t, c.then(here.Path))
			ship(t, here.Upper, there.Upper, known, nil)
			requireSameTree(t, here.Upper, there.Upper)
			there = mounted(t, fra, "pod", lowers)
			requireSameTree(t, here.Path, there.Path)

			require.NoError(t, ams.Unmount("pod"))
			require.NoError(t, write("lower/on the way", "back")(there.Path))
			_, stats := ship(t, there.Upper, here.Upper, describeThere(t, here.Upper), nil)
			require.LessOrEqual(t, stats.Shipped, 3, "the file, and its directories")
			here = mounted(t, ams, "pod", lowers)
			requireSameTree(t, there.Path, here.Path)
		})
	}
}

func all(steps ...func(string) error) func(string) error {
	return func(root string) error {
		for _, step := range steps {
			if err := step(root); err != nil {
				return err
			}
		}
		return nil
	}
}

// on applies a change to one path.
func on(name string, change func(path string) error) func(string) error {
	return func(root string) error { return change(filepath.Join(root, name)) }
}

func remove(name string) func(string) error { return on(name, os.RemoveAll) }

func mkdir(name string) func(string) error {
	return on(name, func(p string) error { return os.MkdirAll(p, 0o755) })
}

func again(name string) func(string) error { return all(remove(name), mkdir(name)) }

func write(name, content string) func(string) error {
	return on(name, func(p string) error { return os.WriteFile(p, []byte(content), 0o644) })
}

func mode(name string, mode uint32) func(string) error {
	return on(name, func(p string) error { return unix.Chmod(p, mode) })
}

func owner(name string, uid, gid int) func(string) error {
	return on(name, func(p string) error { return os.Lchown(p, uid, gid) })
}

func touch(name string, sec, nsec int64) func(string) error {
	return on(name, func(p string) error { return setTime(p, unix.Timespec{Sec: sec, Nsec: nsec}) })
}

func node(name string, mode uint32, device int) func(string) error {
	return on(name, func(p string) error { return unix.Mknod(p, mode, device) })
}

func attribute(name, attr, value string) func(string) error {
	return on(name, func(p string) error { return unix.Lsetxattr(p, attr, []byte(value), 0) })
}

func pointer(to, name string) func(string) error {
	return on(name, func(p string) error { return os.Symlink(to, p) })
}

func link(old, name string) func(string) error {
	return func(root string) error { return os.Link(filepath.Join(root, old), filepath.Join(root, name)) }
}

func rename(old, name string) func(string) error {
	return func(root string) error { return os.Rename(filepath.Join(root, old), filepath.Join(root, name)) }
}

// sparse gives a file a size, and some bytes at each place.
func sparse(name string, size int64, at ...int64) func(string) error {
	return on(name, func(p string) error {
		f, err := os.OpenFile(p, os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		err = f.Truncate(size)
		for _, offset := range at {
			_, writing := f.WriteAt([]byte("not a hole"), offset)
			err = errors.Join(err, writing)
		}
		return errors.Join(err, f.Close())
	})
}

func punched(name string, offset, length int64) func(string) error {
	return on(name, func(p string) error {
		f, err := os.OpenFile(p, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		return errors.Join(punch(f, offset, length), f.Close())
	})
}

// deep creates directories up to the maximum path length, one at a time: the full path is too long for a system call.
func deep(name string, levels int) func(string) error {
	return on(name, func(p string) error {
		if err := os.Mkdir(p, 0o755); err != nil {
			return err
		}
		dir, err := os.Open(p)
		for range levels {
			if err != nil {
				return err
			}
			element := strings.Repeat("d", 240)
			if err = unix.Mkdirat(int(dir.Fd()), element, 0o755); err != nil {
				break
			}
			var fd int
			fd, err = unix.Openat(int(dir.Fd()), element, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			dir.Close()
			dir = os.NewFile(uintptr(fd), element)
		}
		return errors.Join(err, dir.Close())
	})
}

// accessList returns an ACL that gives user 7 these rights, in the kernel's format (linux/posix_acl_xattr.h): a version, then
// tag, rights and ID.
func accessList(rights byte) string {
	const none = "\xff\xff\xff\xff"
	return "\x02\x00\x00\x00" + "\x01\x00\x07\x00" + none + "\x02\x00" + string(rights) + "\x00\x07\x00\x00\x00" +
		"\x04\x00\x05\x00" + none + "\x10\x00\x07\x00" + none + "\x20\x00\x05\x00" + none
}

// TestAFileThatGrowsWhileItIsRead packs a file that is written to continuously.
func TestAFileThatGrowsWhileItIsRead(t *testing.T) {
	needRoot(t)
	from, to := t.TempDir(), t.TempDir()
	f, err := os.Create(filepath.Join(from, "log"))
	require.NoError(t, err)
	defer f.Close()
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		for n := int64(0); ; n++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			if _, err := f.WriteAt([]byte(time.Now().String()), n*997%(4<<20)); err != nil {
				stopped <- err
				return
			}
		}
	}()
	var known Manifest
	for range 10 {
		known, _ = ship(t, from, to, known, nil)
	}
	close(stop)
	require.NoError(t, <-stopped)
	ship(t, from, to, known, nil)
	requireSameTree(t, from, to)
}
