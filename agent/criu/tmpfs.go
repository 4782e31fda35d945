package criu

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// tmpfsImage returns the image name for the tmpfs at a mount point.
func tmpfsImage(mount string) string {
	return "tmpfs" + strings.ReplaceAll(mount, "/", "-") + ".tar"
}

// The entry of a file whose content is left out has these PAX records, for its inode and its size; see "pax" in tar(5).
const (
	inodeRecord  = "DROVER.inode"
	lengthRecord = "DROVER.size"
)

// LeftFile returns the name under which [UnpackTmpfs] finds a tmpfs file whose content was left out. It consists of the
// mount point and the file's inode at the source.
func LeftFile(mount string, inode int) string {
	return strings.TrimSuffix(tmpfsImage(mount), ".tar") + "." + strconv.Itoa(inode)
}

// PackTmpfs writes an image of each tmpfs that the containers have mounted, and skips untouched ones. CRIU would run
// tar and gzip for each. dirs maps names that are the same at both ends to the directories on the host. leave, if not
// nil, selects the regular files whose content is left out.
//
// Call it when all containers that share them are dumped but CRIU has not detached yet, because CRIU's temporary links
// to some files exist only then.
func PackTmpfs(images string, dirs map[string]string, leave func(fs.FileInfo) bool) error {
	return PackTmpfsWithInodes(images, dirs, leave, func(string) (uint64, error) { return 0, nil })
}

// PackTmpfsWithInodes is [PackTmpfs] for files that must keep their inode numbers. highest returns the highest such number
// for a name in dirs, at most [MaxTmpfsInode]. [UnpackTmpfs] copies those files even if their content was left out.
func PackTmpfsWithInodes(images string, dirs map[string]string, leave func(fs.FileInfo) bool, highest func(name string) (uint64, error)) error {
	for mount, dir := range dirs {
		if untouched(dir) {
			continue
		}
		keep, err := highest(mount)
		if err == nil {
			err = pack(filepath.Join(images, tmpfsImage(mount)), dir, leave, keep)
		}
		if err != nil {
			return fmt.Errorf("dumping %s: %w", mount, err)
		}
	}
	return nil
}

// untouched reports whether a directory is as it was mounted: empty, owned by the agent and world-writable.
func untouched(dir string) bool {
	var st unix.Stat_t
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0 && unix.Stat(dir, &st) == nil &&
		st.Mode == unix.S_IFDIR|0o1777 && int(st.Uid) == os.Geteuid() && int(st.Gid) == os.Getegid()
}

// packer writes the image of a directory.
type packer struct {
	*tar.Writer
	root  *os.Root
	leave func(fs.FileInfo) bool
	keep  uint64            // see keepRecord
	names map[uint64]string // first name of each hard-linked file, by inode; a semaphore has several while it is dumped
}

func pack(image, dir string, leave func(fs.FileInfo) bool, keep uint64) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	f, err := os.OpenFile(image, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	buffered := bufio.NewWriterSize(f, 1<<18)
	p := packer{Writer: tar.NewWriter(buffered), root: root, leave: leave, keep: keep, names: map[uint64]string{}}
	return errors.Join(fs.WalkDir(root.FS(), ".", p.entry), p.Close(), buffered.Flush())
}

// entry is an [fs.WalkDirFunc].
func (p packer) entry(path string, entry fs.DirEntry, err error) error {
	if err != nil {
		return err
	}
	info, err := entry.Info()
	if err != nil {
		return err
	}
	link := ""
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		if link, err = p.root.Readlink(path); err != nil {
			return err
		}
	case info.Mode()&(fs.ModeSocket|fs.ModeDevice) != 0:
		return nil // CRIU binds sockets again by itself, and the mount allows no devices
	}
	header, err := tar.FileInfoHeader(info, link)
	if err != nil {
		return err
	}
	header.Name, header.Format = path, tar.FormatPAX // keeps nanoseconds
	st := info.Sys().(*syscall.Stat_t)
	if first, met := p.names[st.Ino]; met {
		header.Typeflag, header.Linkname, header.Size = tar.TypeLink, first, 0
		return p.WriteHeader(header)
	}
	if st.Nlink > 1 && !info.IsDir() {
		p.names[st.Ino] = path
	}
	header.PAXRecords = map[string]string{numberRecord: fmt.Sprint(st.Ino)}
	if path == "." {
		header.PAXRecords[keepRecord] = fmt.Sprint(p.keep)
	}
	if p.leave != nil && info.Mode().IsRegular() && p.leave(info) {
		header.PAXRecords[inodeRecord], header.PAXRecords[lengthRecord] = fmt.Sprint(st.Ino), fmt.Sprint(header.Size)
		header.Size = 0
	}
	if err := packXattrs(p.root, header); err != nil {
		return err
	}
	if err := p.WriteHeader(header); err != nil || !info.Mode().IsRegular() {
		return err
	}
	file, err := p.root.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.CopyN(p, file, header.Size)
	return err
}

// UnpackTmpfs fills each directory from its image, if it has one. Content that was left out comes from the directory
// shared; see [LeftFile]. Call it before a restore.
func UnpackTmpfs(images string, dirs map[string]string, shared string) error {
	for mount, dir := range dirs {
		f, err := os.Open(filepath.Join(images, tmpfsImage(mount)))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil {
			err = unpack(f, dir, func(inode int) string { return filepath.Join(shared, LeftFile(mount, inode)) })
			f.Close()
		}
		if err != nil {
			return fmt.Errorf("restoring %s: %w", mount, err)
		}
	}
	return nil
}

// unpack does not trust the image: an entry whose path leaves dir, by .. or a link, is an error.
//
// left returns the path of content that was left out.
func unpack(image io.ReadSeeker, dir string, left func(inode int) string) error {
	if err := clearFiles(dir); err != nil {
		return err
	}
	drafts, err := reserveInodes(image, dir)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	r := tar.NewReader(bufio.NewReaderSize(image, 1<<18))
	var headers []*tar.Header
	for index := 0; ; index++ {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return unpackAttributes(root, headers)
		}
		if err != nil {
			return err
		}
		headers = append(headers, h)
		drafted, err := useDraft(root, drafts[index], filepath.Clean(h.Name))
		if err == nil {
			err = unpackEntry(root, h, r, left, drafted)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", h.Name, err)
		}
	}
}

// useDraft gives an entry the file that [reserveInodes] has made for it, if any, unless its name is taken.
func useDraft(root *os.Root, draft, name string) (used bool, err error) {
	if draft == "" {
		return false, nil
	}
	if _, err := root.Lstat(name); err == nil {
		return false, root.Remove(draft)
	}
	return true, root.Rename(draft, name)
}

// clearFiles removes what an earlier attempt left. Directories stay, because a container may have one of them mounted.
func clearFiles(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() && !strings.HasPrefix(path, draftPrefix) {
			return err
		}
		if err := root.Remove(path); err != nil || !entry.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

// unpackEntry creates a file, or only fills it if it is drafted.
func unpackEntry(root *os.Root, h *tar.Header, content io.Reader, left func(int) string, drafted bool) error {
	name := filepath.Clean(h.Name)
	mode := h.FileInfo().Mode()
	var err error
	switch h.Typeflag {
	case tar.TypeDir:
		if err = root.Mkdir(name, 0o700); errors.Is(err, fs.ErrExist) {
			var there fs.FileInfo
			if there, err = root.Lstat(name); err == nil && !there.IsDir() {
				err = fs.ErrExist
			}
		}
	case tar.TypeSymlink:
		if err := root.Symlink(h.Linkname, name); err != nil && !drafted {
			return err
		}
		return root.Lchown(name, h.Uid, h.Gid)
	case tar.TypeLink:
		return root.Link(h.Linkname, name)
	case tar.TypeFifo:
		if drafted {
			break
		}
		var parent *os.File
		if parent, err = openParent(root, name); err == nil {
			err = unix.Mkfifoat(int(parent.Fd()), filepath.Base(name), 0o600)
			parent.Close()
		}
	case tar.TypeReg:
		if h.PAXRecords[inodeRecord] != "" {
			err = takeFile(root, name, h, left, drafted)
			break
		}
		if hasSparseMap(h) {
			return errSparseEntry
		}
		var f *os.File
		if f, err = openNew(root, name, drafted); err == nil {
			err = errors.Join(writeSparse(f, content, h.Size), f.Close())
		}
	default:
		return fmt.Errorf("entries of type %q are not expected", h.Typeflag)
	}
	if err != nil {
		return err
	}
	if err := root.Lchown(name, h.Uid, h.Gid); err != nil {
		return err
	}
	return root.Chmod(name, mode&(fs.ModePerm|fs.ModeSetuid|fs.ModeSetgid|fs.ModeSticky))
}

var errSparseEntry = errors.New("the image is damaged: drover writes no GNU sparse entries")

// hasSparseMap reports whether the tar reader would expand an entry's holes, so that a few bytes could yield exabytes of
// zeros. [pack] writes holes in full.
func hasSparseMap(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return false
}

// openParent opens the directory of an entry. An image may put a FIFO there, on which a plain open would block forever.
func openParent(root *os.Root, name string) (*os.File, error) {
	return root.OpenFile(filepath.Dir(name), os.O_RDONLY|unix.O_DIRECTORY, 0)
}

func openNew(root *os.Root, name string, drafted bool) (*os.File, error) {
	if drafted {
		return root.OpenFile(name, os.O_WRONLY, 0)
	}
	return root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
}

// writeSparse writes size bytes and skips pages of zeros, because a sparse file may be larger than its tmpfs.
func writeSparse(f *os.File, content io.Reader, size int64) error {
	var page, zeros [4096]byte
	for at := int64(0); at < size; at += int64(len(page)) {
		part := page[:min(int64(len(page)), size-at)]
		_, err := io.ReadFull(content, part)
		if err == nil && !bytes.HasPrefix(zeros[:], part) {
			_, err = f.WriteAt(part, at)
		}
		if err != nil {
			return err
		}
	}
	return f.Truncate(size)
}

// takeFile links a file whose content was left out to its name. It is usually on the same tmpfs; otherwise, or if the
// name is drafted, it is copied.
func takeFile(root *os.Root, name string, h *tar.Header, left func(int) string, drafted bool) error {
	inode, err := strconv.Atoi(h.PAXRecords[inodeRecord])
	if err != nil {
		return err
	}
	size, err := strconv.ParseInt(h.PAXRecords[lengthRecord], 10, 64)
	if err != nil {
		return err
	}
	parent, err := openParent(root, name)
	if err != nil {
		return err
	}
	defer parent.Close()
	err = unix.Linkat(unix.AT_FDCWD, left(inode), int(parent.Fd()), filepath.Base(name), unix.AT_SYMLINK_FOLLOW)
	if drafted || errors.Is(err, unix.EXDEV) || errors.Is(err, unix.ENOENT) && exists(left(inode)) { // ENOENT: a memfd can't be linked
		err = copyFile(root, name, left(inode), drafted)
	}
	if err != nil {
		return fmt.Errorf("taking its content from the received pages: %w", err)
	}
	f, err := root.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// copyFile copies a file and preserves its holes.
func copyFile(root *os.Root, name, from string, drafted bool) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := openNew(root, name, drafted)
	if err != nil {
		return err
	}
	defer out.Close()
	for end := int64(0); ; {
		data, err := in.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return out.Close()
		}
		if err == nil {
			end, err = in.Seek(data, unix.SEEK_HOLE)
		}
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(out, data), io.NewSectionReader(in, data, end-data))
		}
		if err != nil {
			return err
		}
	}
}
