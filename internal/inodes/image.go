package inodes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/durable"
)

const (
	imageName = "files.ext4"
	draftName = "files.draft" // where a new image is mounted while it is filled
	// releaseTimeout is how long an unmounted image may stay attached, because somebody still has a file open on it.
	releaseTimeout = 10 * time.Second
)

// Usable returns why this host can't have images, or nil.
func Usable() error {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		return errors.New("mkfs.ext4 is missing (install e2fsprogs)")
	}
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("it has no loop devices (run modprobe loop): %w", err)
	}
	defer control.Close()
	if err := unix.Access("/sys/fs", unix.W_OK); errors.Is(err, unix.EROFS) {
		return errors.New("/sys is read-only (mount it writable)")
	}
	return nil
}

// UsableFor returns why a directory, which need not exist yet, can't be on an image, or nil.
func UsableFor(dir string) error {
	if OnImage(dir) {
		return nil
	}
	// An image would empty a disk that is mounted at dir, and hide the free space of one that is mounted at its parent.
	for _, at := range []string{dir, filepath.Dir(dir)} {
		var own, above unix.Stat_t
		if errors.Join(unix.Stat(at, &own), unix.Stat(filepath.Dir(at), &above)) == nil && own.Dev != above.Dev && !IsImage(own.Dev) {
			return fmt.Errorf("%s is a mount point (mount the disk at %s instead)", at, filepath.Dir(filepath.Dir(dir)))
		}
	}
	return Usable()
}

// Fill copies the files of a directory to an empty one.
type Fill func(ctx context.Context, from, to string) error

// Ensure puts dir on an image that has the layout, unless it is on one. The directory must exist and not be in use. After a crash,
// dir is either as it was or on the complete image.
func Ensure(ctx context.Context, dir string, l Layout, fill Fill) error {
	if err := l.check(); err != nil {
		return err
	}
	if done, err := Matches(dir, l); err != nil || done {
		return err
	}
	if err := UsableFor(dir); err != nil {
		return err
	}
	if err := replace(ctx, dir, l, fill); err != nil {
		return fmt.Errorf("giving %s a file system of its own: %w", dir, err)
	}
	return nil
}

// Matches reports whether dir is on an image that has the layout, so that [Ensure] has nothing to copy.
func Matches(dir string, l Layout) (bool, error) {
	has, err := LayoutOf(dir)
	return err == nil && OnImage(dir) && has.Inodes >= l.Inodes && (l.Root == 0 || has.Root == l.Root), err
}

func replace(ctx context.Context, dir string, l Layout, fill Fill) error {
	parent := filepath.Dir(dir)
	old, err := os.Open(parent) // keeps an earlier image readable once it is unmounted
	if err != nil {
		return err
	}
	defer Sweep()
	defer old.Close()
	if err := Unmount(dir); err != nil {
		return err
	}
	image, err := os.OpenFile(parent, unix.O_TMPFILE|os.O_RDWR, 0o600) // without a name, so that a crash leaves nothing
	if err != nil {
		return err
	}
	defer image.Close()
	if err := format(ctx, image, l); err != nil {
		return err
	}
	draft, name := filepath.Join(parent, draftName), filepath.Base(dir)
	if err := errors.Join(os.RemoveAll(draft), os.Mkdir(draft, 0o700)); err != nil {
		return err
	}
	if err := mount(image, dir, draft); err != nil {
		return err
	}
	err = populate(ctx, draft, fdPath(old), name, l, fill)
	if err := errors.Join(err, Unmount(dir)); err != nil {
		return err
	}
	if err := unix.Linkat(unix.AT_FDCWD, fdPath(image), unix.AT_FDCWD, draft, unix.AT_SYMLINK_FOLLOW); err != nil {
		return err
	}
	if err := errors.Join(image.Sync(), image.Close()); err != nil { // closing releases its lock
		return err
	}
	return Install(dir, draft)
}

func fdPath(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

// format makes a file system that is at least as large as the one that holds it. Nothing is written to its inode tables or its
// journal, so it takes a few megabytes.
func format(ctx context.Context, image *os.File, l Layout) error {
	var host unix.Statfs_t
	if err := unix.Fstatfs(int(image.Fd()), &host); err != nil {
		return err
	}
	if err := image.Truncate(int64(powerOfTwo(host.Blocks*uint64(host.Bsize), l.Inodes*bytesPerInode, maxSize))); err != nil {
		return err
	}
	mkfs := exec.CommandContext(ctx, "mkfs.ext4", "-q", "-F", "-b", fmt.Sprint(blockSize), "-I", fmt.Sprint(inodeSize), "-m", "0", "-N", fmt.Sprint(l.Inodes),
		"-J", "size=64", "-O", "sparse_super2,^resize_inode", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", "/proc/self/fd/3")
	mkfs.ExtraFiles = []*os.File{image}
	if out, err := mkfs.CombinedOutput(); err != nil {
		return fmt.Errorf("mkfs.ext4: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// populate fills a new image with the directory name, and with what stood beside that in old.
func populate(ctx context.Context, image, old, name string, l Layout, fill Fill) error {
	root, err := os.Open(image)
	if err != nil {
		return err
	}
	defer root.Close()
	goal, err := OpenGoal(int(root.Fd()))
	if goal == nil {
		return cmp.Or(err, errors.New("its loop device has another number than requested: load the loop module without max_part"))
	}
	defer goal.Close()
	if err := errors.Join(root.Chmod(0o700), goal.Set(l.Root), os.Mkdir(filepath.Join(image, name), 0o700)); err != nil {
		return err
	}
	if err := fill(ctx, filepath.Join(old, name), filepath.Join(image, name)); err != nil {
		return err
	}
	if err := errors.Join(goal.Set(firstInode), copyBeside(old, image)); err != nil {
		return err
	}
	return unix.Syncfs(int(root.Fd())) // unlike unmounting, it reports errors, such as a full disk under the image
}

// copyBeside copies the small files that describe a directory, and creates the directories beside it empty. They get the same
// low numbers on every host, so that no file of a pod can have those.
func copyBeside(old, image string) error {
	beside, err := os.ReadDir(old)
	// Directories first, because some of the files come and go.
	slices.SortStableFunc(beside, func(a, b fs.DirEntry) int { return cmp.Compare(b.Type(), a.Type()) })
	for _, e := range beside {
		to := filepath.Join(image, e.Name())
		switch {
		case e.Name() == draftName:
		case e.IsDir():
			err = errors.Join(err, os.MkdirAll(to, 0o700))
		case e.Type().IsRegular():
			err = errors.Join(err, copySmall(filepath.Join(old, e.Name()), to))
		}
	}
	return err
}

// copySmall copies a file, unless it is too large to be one of drover's. On an operator's own disk there may be others.
func copySmall(from, to string) error {
	if info, err := os.Stat(from); err != nil || info.Size() > 1<<20 {
		return err
	}
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, content, 0o600)
}

// Install replaces dir with an image that [Extract] has put aside, and mounts it.
func Install(dir, image string) error {
	if err := Unmount(dir); err != nil {
		return err
	}
	if err := durable.Rename(image, filepath.Join(filepath.Dir(dir), imageName)); err != nil {
		return err
	}
	return Mount(dir)
}

// Extract unmounts the image of dir and renames it. It returns [fs.ErrNotExist] if dir has no image.
func Extract(dir, to string) error {
	if err := Unmount(dir); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(filepath.Dir(dir), imageName), to); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// Remove deletes the image of dir, and leaves dir empty.
func Remove(dir string) error {
	if err := Unmount(dir); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(filepath.Join(filepath.Dir(dir), imageName)), os.RemoveAll(dir), os.Mkdir(dir, 0o700))
}

// Mount mounts the image of dir, if it has one that is not mounted.
func Mount(dir string) error {
	parent := filepath.Dir(dir)
	for deadline := time.Now().Add(releaseTimeout); ; time.Sleep(10 * time.Millisecond) {
		image, err := os.OpenFile(filepath.Join(parent, imageName), os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			err = errors.Join(mountOver(image, dir), image.Close())
		}
		if errors.Is(err, unix.EWOULDBLOCK) && time.Now().Before(deadline) {
			continue
		}
		if err != nil {
			return fmt.Errorf("mounting the file system of %s: %w", dir, err)
		}
		return nil
	}
}

// mountOver mounts an image over the parent of dir, after it has removed the files that the image replaces.
func mountOver(image *os.File, dir string) error {
	if err := lock(image); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(dir), os.Symlink("not-mounted", dir)); err != nil {
		return err
	}
	return mount(image, dir, filepath.Dir(dir))
}

// lock keeps an image from being mounted twice, which would destroy it. The loop device shares the open file, so the lock lasts
// until the device is detached.
func lock(image *os.File) error {
	if err := unix.Flock(int(image.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("its image is still attached to a loop device (see losetup --list): %w", err)
	}
	return nil
}

func mount(image *os.File, dir, at string) error {
	if err := lock(image); err != nil {
		return err
	}
	var host unix.Statfs_t
	if err := unix.Fstatfs(int(image.Fd()), &host); err != nil {
		return err
	}
	loop, err := attach(image, dir)
	if err != nil {
		return err
	}
	defer loop.Close()
	return mountDevice(loop.Name(), at, &host)
}

func mountDevice(device, at string, like *unix.Statfs_t) error {
	flags := uintptr(like.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC | unix.MS_NOATIME) // as the operator chose for the disk
	// discard returns the space of deleted files to the host. noinit_itable keeps the kernel from filling the image with zeros.
	if err := unix.Mount(device, at, "ext4", flags, "discard,noinit_itable,errors=remount-ro"); err != nil {
		return fmt.Errorf("mounting %s: %w", device, err)
	}
	return nil
}

// Unmount unmounts the image of dir, and removes one that a crash has left half made. Open files stay usable until they are
// closed.
func Unmount(dir string) error {
	parent := filepath.Dir(dir)
	draft := filepath.Join(parent, draftName)
	for _, at := range []string{parent, draft} {
		if !OnImage(at) {
			continue
		}
		if err := unix.Unmount(at, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmounting %s: %w", at, err)
		}
		Sweep()
	}
	if info, err := os.Lstat(draft); err == nil && info.IsDir() {
		return os.Remove(draft)
	}
	return nil
}
