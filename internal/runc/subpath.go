package runc

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// SubPath is a container's mount of a part of a volume.
type SubPath struct {
	Container string
	Index     int    // among the container's volume mounts
	Point     string // in the container
	Dir       string // the volume; "" if a move does not copy it
	Name      string // within Dir
	At        string // where it is bind-mounted on the host, for the runtime
}

// ID identifies the mount within its pod, on every node.
func (s SubPath) ID() string { return fmt.Sprint(s.Container, "/", s.Index) }

// Names reports whether Name leads to a file.
func (s SubPath) Names(file *unix.Stat_t) bool {
	part, err := openBeneath(s.Dir, s.Name, unix.O_PATH)
	if err != nil {
		return false
	}
	defer part.Close()
	var st unix.Stat_t
	return unix.Fstat(int(part.Fd()), &st) == nil && st.Dev == file.Dev && st.Ino == file.Ino
}

// Bind makes the mount on the host. If Name does not exist, it is created as a directory.
func (s SubPath) Bind() error {
	dir, name, at := s.Dir, s.Name, s.At
	part, err := openBeneath(dir, name, unix.O_PATH)
	if errors.Is(err, os.ErrNotExist) {
		if err = mkdirBeneath(dir, name); err == nil {
			part, err = openBeneath(dir, name, unix.O_PATH)
		}
	}
	if errors.Is(err, unix.EXDEV) {
		return errors.New("it leads out of the volume")
	}
	if err != nil {
		return err
	}
	defer part.Close()
	info, err := part.Stat()
	if err != nil {
		return err
	}
	if err := Unmount(at); err != nil { // from an earlier start; the path may now lead elsewhere
		return err
	}
	if err := os.RemoveAll(at); err != nil {
		return err
	}
	if err := makeMountPoint(at, info.IsDir()); err != nil {
		return err
	}
	return unix.Mount(fmt.Sprintf("/proc/self/fd/%d", part.Fd()), at, "", unix.MS_BIND, "")
}

// makeMountPoint creates an empty directory or file to mount on.
func makeMountPoint(at string, dir bool) error {
	if dir {
		return os.MkdirAll(at, 0o700)
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o700); err != nil {
		return err
	}
	return os.WriteFile(at, nil, 0o600)
}

// mkdirBeneath creates a directory and its parents within dir, with the mode of dir.
func mkdirBeneath(dir, name string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	words := strings.Split(path.Clean(name), "/")
	for i := range words {
		at, err := openBeneath(dir, path.Join(".", path.Join(words[:i]...)), unix.O_PATH|unix.O_DIRECTORY)
		if err != nil {
			return err
		}
		err = unix.Mkdirat(int(at.Fd()), words[i], uint32(info.Mode().Perm()))
		if err == nil {
			err = unix.Fchmodat(int(at.Fd()), words[i], Mode(info), 0) // overrides the umask
		}
		at.Close()
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return nil
}

// Mode returns a file's permission bits in the kernel's form, including the set-group-ID bit.
func Mode(info fs.FileInfo) uint32 {
	bits := uint32(info.Mode().Perm())
	if info.Mode()&fs.ModeSetgid != 0 {
		bits |= unix.S_ISGID
	}
	return bits
}

// OpenInRoot opens a path as a process chrooted to root would: absolute links and .. can't leave the root. See
// RESOLVE_IN_ROOT in openat2(2).
func OpenInRoot(root, name string, flags int) (*os.File, error) {
	return openat2(root, name, flags, unix.RESOLVE_IN_ROOT|unix.RESOLVE_NO_MAGICLINKS)
}

// openBeneath opens a path within a directory. It fails with EXDEV if a link or .. leads out of it.
func openBeneath(dir, name string, flags int) (*os.File, error) {
	return openat2(dir, name, flags, unix.RESOLVE_BENEATH|unix.RESOLVE_NO_MAGICLINKS)
}

func openat2(dir, name string, flags int, resolve uint64) (*os.File, error) {
	at, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(at)
	how := unix.OpenHow{Flags: uint64(flags) | unix.O_CLOEXEC, Resolve: resolve}
	const races = 128 // retries after EAGAIN, which a concurrent rename causes
	for range races {
		var fd int
		fd, err = unix.Openat2(at, name, &how)
		if err == nil {
			return os.NewFile(uintptr(fd), path.Join(dir, name)), nil
		}
		if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
			break
		}
	}
	return nil, &os.PathError{Op: "open", Path: path.Join(dir, name), Err: err}
}

// VolumeOfSubPath returns the directory whose subPath the kubelet has bind-mounted at bound, or "".
func VolumeOfSubPath(bound, subPath string) string {
	mounts, _ := mountinfo.GetMounts(nil)
	i := slices.IndexFunc(mounts, func(m *mountinfo.Info) bool { return m.Mountpoint == bound })
	if i < 0 {
		return ""
	}
	root, ok := strings.CutSuffix(mounts[i].Root, strings.TrimSuffix(path.Join("/", subPath), "/"))
	if !ok { // the path has a symbolic link
		return ""
	}
	for _, m := range mounts {
		below, err := filepath.Rel(m.Root, cmp.Or(root, "/"))
		if err != nil || !filepath.IsLocal(below) || m.Major != mounts[i].Major || m.Minor != mounts[i].Minor {
			continue
		}
		dir := filepath.Join(m.Mountpoint, below)
		want, err := os.Stat(bound)
		if have, other := os.Stat(filepath.Join(dir, subPath)); err == nil && other == nil && os.SameFile(want, have) {
			return dir
		}
	}
	return ""
}
