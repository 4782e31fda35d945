package criu

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// A tmpfs numbers its files in the order of their creation and never reuses a number (shmem_reserve_inode in mm/shmem.c). So
// creating them in that order, with a temporary file for each gap, gives them the numbers that they had.
const (
	// MaxTmpfsInode is the highest inode number that a file in a tmpfs can keep. Reaching it takes about a second.
	MaxTmpfsInode = 1 << 18
	// cheapInode is the highest number that is kept for every pod, as long as that needs no copy and no new mount.
	cheapInode = 1 << 10

	numberRecord = "DROVER.number" // the inode number of an entry
	keepRecord   = "DROVER.keep"   // in the first entry: the numbers up to this one must be kept

	draftPrefix = ".drover-inode-" // of a file that has its number, but not yet its name
)

// numbered is an entry of an image that gets its inode number back.
type numbered struct {
	index int
	inode uint64
	kind  byte
	link  string
}

func (n numbered) draft() string { return fmt.Sprint(draftPrefix, n.index) }

// readNumbers returns the entries that get their inode numbers back, in the order of those, and whether they must.
func readNumbers(image io.ReadSeeker) (all []numbered, must bool, err error) {
	var keep uint64
	for r, index := tar.NewReader(image), 0; ; index++ {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, false, err
		}
		if index == 0 {
			keep, _ = strconv.ParseUint(h.PAXRecords[keepRecord], 10, 64) // older agents write neither record
			keep = min(keep, MaxTmpfsInode)
			continue
		}
		inode, _ := strconv.ParseUint(h.PAXRecords[numberRecord], 10, 64)
		if inode != 0 && (inode <= keep || inode <= cheapInode && h.PAXRecords[inodeRecord] == "") {
			all = append(all, numbered{index, inode, h.Typeflag, h.Linkname})
		}
	}
	slices.SortFunc(all, func(a, b numbered) int { return cmp.Compare(a.inode, b.inode) })
	_, err = image.Seek(0, io.SeekStart)
	return slices.CompactFunc(all, func(a, b numbered) bool { return a.inode == b.inode }), keep > 0, err
}

// reserveInodes creates an empty file in dir for each entry of an image that gets its inode number back. It returns their
// names, by the index of the entry.
func reserveInodes(image io.ReadSeeker, dir string) (map[int]string, error) {
	all, must, err := readNumbers(image)
	var st unix.Statfs_t
	if err != nil || len(all) == 0 || unix.Statfs(dir, &st) != nil || st.Type != unix.TMPFS_MAGIC {
		return nil, err
	}
	drafts := map[int]string{}
	for i, n := range all {
		ok, err := n.create(dir)
		if err == nil && !ok && must && i == 0 { // files that arrived as pages have used up the first numbers
			if err = remount(dir, st); err == nil {
				ok, err = n.create(dir)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("reserving inode number %d: %w", n.inode, err)
		}
		if !ok {
			return drafts, nil // each further try would use up the number of the next
		}
		drafts[n.index] = n.draft()
	}
	return drafts, nil
}

// create creates the draft of an entry with its number. It returns false if the tmpfs is past that number.
func (n numbered) create(dir string) (bool, error) {
	path := filepath.Join(dir, n.draft())
	for range 2 { // the first try shows where the tmpfs is
		var err error
		switch n.kind {
		case tar.TypeDir:
			err = os.Mkdir(path, 0o700)
		case tar.TypeSymlink:
			err = os.Symlink(n.link, path)
		case tar.TypeFifo:
			err = unix.Mkfifo(path, 0o600)
		default:
			err = unix.Mknod(path, unix.S_IFREG|0o600, 0)
		}
		var info fs.FileInfo
		if err == nil {
			info, err = os.Lstat(path)
		}
		if err != nil {
			return false, err
		}
		got := info.Sys().(*syscall.Stat_t).Ino
		if got == n.inode {
			return true, nil
		}
		if err := os.Remove(path); err != nil || got > n.inode {
			return false, err
		}
		if err := skipInodes(dir, n.inode-got-1); err != nil {
			return false, err
		}
	}
	return false, nil
}

// skipInodes uses up the next numbers of a tmpfs.
func skipInodes(dir string, count uint64) error {
	at, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(at)
	for range count {
		fd, err := unix.Openat(at, ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return err
		}
		_ = unix.Close(fd) // nothing was written
	}
	return nil
}

// remount replaces the tmpfs at dir with an empty one. Files that are open on the old one stay readable.
func remount(dir string, old unix.Statfs_t) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	mounts, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(dir))
	if err != nil || len(mounts) == 0 {
		return err
	}
	if err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return err
	}
	return unix.Mount("tmpfs", dir, "tmpfs", uintptr(old.Flags)&(unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC), mounts[0].VFSOptions)
}
