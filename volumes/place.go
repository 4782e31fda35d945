package volumes

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A placer writes entries into a tree. They may come in any order, and missing directories are created, but the target of a
// hard link must exist first. Directory times are set last, in finish, because every entry changes them.
type placer struct {
	*tree
	fromUpper bool // an upper may have overlayfs's attribute for opaque directories
	dirs      map[string]*dirState
	dirBytes  int64    // total length of the names in dirs
	numbers   *numbers // nil unless the tree is on an image
}

// maxDirBytes limits the total length of the directory names held until finish, which allows about two million. A single entry
// can imply two thousand directories.
const maxDirBytes = 256 << 20

func (p *placer) remember(d *dirState) error {
	if p.dirBytes += int64(len(d.path)); p.dirBytes > maxDirBytes {
		return fmt.Errorf("entry %q: %w: too many directories", shorten(d.path), ErrTooLarge)
	}
	p.dirs[d.path] = d
	return nil
}

// dirState is the metadata that finish sets on a directory: all of it, or only the time.
type dirState struct {
	entry
	timeOnly bool
	existed  bool // it existed before and may have attributes to remove
	implied  bool // it has no entry and appears only in the paths of its contents
}

func newPlacer(t *tree, fromUpper bool) *placer {
	return &placer{tree: t, fromUpper: fromUpper, dirs: make(map[string]*dirState)}
}

// place creates e and replaces whatever has its name, except that an existing directory keeps its contents if e is a directory
// too. write fills a regular file. It is called once for a regular file and never for other types.
func (p *placer) place(e *entry, write func(*os.File) error) error {
	for _, x := range e.xattrs {
		if err := checkXattr(e, x, p.fromUpper); err != nil {
			return err
		}
	}
	p.numbers.takeBirth(e)
	if err := p.put(e, write); err != nil || e.ino == 0 || e.hard {
		return err
	}
	return p.noteInode(e)
}

func (p *placer) put(e *entry, write func(*os.File) error) error {
	if e.isDir() {
		return p.placeDir(e)
	}
	if e.path == "." {
		return &RefusedError{Entry: e.path, Reason: "is the root, and that must be a directory"}
	}
	if e.keep {
		return p.change(e, write)
	}
	parent, base, err := p.parentOf(e.path)
	if err != nil {
		return err
	}
	wasDir, err := removeAt(parent, base)
	if err != nil {
		return fmt.Errorf("replacing %s: %w", e.path, err)
	}
	if wasDir {
		delete(p.dirs, e.path)
		p.forget()
		if parent, base, err = p.parent(e.path); err != nil {
			return err
		}
	}
	if e.hard {
		return p.link(e, parent, base)
	}
	if err := p.numbers.create(e, parent, base, write); err != nil {
		return fmt.Errorf("making %s: %w", e.path, err)
	}
	if err := setMetadata(procPath(parent, base), e, false); err != nil {
		return fmt.Errorf("making %s: %w", e.path, err)
	}
	return nil
}

// change updates an existing regular file in place.
func (p *placer) change(e *entry, write func(*os.File) error) error {
	var owned bool // owner and mode are already right, and a write won't change the mode
	f, err := p.openRegular(e.path, unix.O_WRONLY, func(st *unix.Stat_t) error {
		owned = st.Uid == e.uid && st.Gid == e.gid && st.Mode == e.mode && e.mode&(unix.S_ISUID|unix.S_ISGID) == 0
		if st.Mode&unix.S_IFMT != unix.S_IFREG {
			return &RefusedError{Entry: e.path, Reason: "changes the content of what is no regular file"}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("changing %s: %w", e.path, err)
	}
	if err := errors.Join(write(f), f.Close()); err != nil {
		return fmt.Errorf("changing %s: %w", e.path, err)
	}
	parent, base, err := p.parent(e.path)
	if err == nil && owned {
		err = setAttributes(procPath(parent, base), e, true)
	} else if err == nil {
		err = setMetadata(procPath(parent, base), e, true)
	}
	if err != nil {
		return fmt.Errorf("changing %s: %w", e.path, err)
	}
	return nil
}

func create(e *entry, parent int, base string, write func(*os.File) error) error {
	switch e.kind() {
	case unix.S_IFREG:
		fd, err := unix.Openat(parent, base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return err
		}
		f := os.NewFile(uintptr(fd), e.path)
		return errors.Join(write(f), f.Close())
	case unix.S_IFLNK:
		return unix.Symlinkat(e.link, parent, base)
	case unix.S_IFCHR, unix.S_IFBLK, unix.S_IFIFO, unix.S_IFSOCK:
		return unix.Mknodat(parent, base, e.kind()|0o600, int(e.rdev))
	}
	return &RefusedError{Entry: e.path, Reason: fmt.Sprintf("has an unknown type (mode %o)", e.mode)}
}

func (p *placer) link(e *entry, parent int, base string) error {
	// parent may be the tree's cached descriptor, which the next lookup closes.
	held, err := unix.FcntlInt(uintptr(parent), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(held)
	from, fromBase, err := p.parent(e.link)
	if err == nil {
		err = unix.Linkat(from, fromBase, held, base, 0)
	}
	if refused := (*RefusedError)(nil); errors.As(err, &refused) {
		return &RefusedError{Entry: e.path, Reason: fmt.Sprintf("is a hard link to %q, which %s", e.link, refused.Reason), cause: err}
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EPERM) {
		return &RefusedError{Entry: e.path, Reason: fmt.Sprintf("is a hard link to %q, which is no file of this layer", e.link), cause: err}
	}
	if err != nil {
		return fmt.Errorf("linking %s to %s: %w", e.path, e.link, err)
	}
	return nil
}

func (p *placer) placeDir(e *entry) error {
	if e.path == "." {
		return p.remember(&dirState{entry: *e, existed: true})
	}
	parent, base, err := p.parentOf(e.path)
	if err != nil {
		return err
	}
	existed, err := p.numbers.makeDir(e, parent, base)
	if err != nil {
		return fmt.Errorf("making directory %s: %w", e.path, err)
	}
	return p.remember(&dirState{entry: *e, existed: existed})
}

// makeDir creates a directory, replacing any other file of that name, and reports whether the directory already existed.
func makeDir(parent int, base string) (existed bool, err error) {
	err = unix.Mkdirat(parent, base, 0o700)
	if !errors.Is(err, unix.EEXIST) {
		return false, err
	}
	var st unix.Stat_t
	if err := unix.Fstatat(parent, base, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return false, err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return true, nil
	}
	if err := unix.Unlinkat(parent, base, 0); err != nil {
		return false, err
	}
	return false, unix.Mkdirat(parent, base, 0o700)
}

// impliedDir returns the default entry for a directory that has none.
func impliedDir(path string) *entry {
	return &entry{path: path, mode: unix.S_IFDIR | 0o755, uid: uint32(os.Geteuid()), gid: uint32(os.Getegid())}
}

// implied lists the directories that have no entry, parents first.
func (p *placer) implied() []string {
	var names []string
	for name, d := range p.dirs {
		if d.implied {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// parentOf is parent for a path that is about to change. It creates missing directories and saves the time of an existing one.
func (p *placer) parentOf(name string) (fd int, base string, err error) {
	dir := path.Dir(name)
	fd, err = p.directory(dir)
	if errors.Is(err, unix.ENOENT) {
		// A layer may omit the directories of its files. They all get the same time, so that every node unpacks the same tree.
		if err := p.placeDir(impliedDir(dir)); err != nil {
			return -1, "", err
		}
		p.dirs[dir].implied = true
		fd, err = p.directory(dir)
	}
	if refused := (*RefusedError)(nil); errors.As(err, &refused) {
		return -1, "", &RefusedError{Entry: name, Reason: refused.Reason, cause: refused.cause}
	}
	if err != nil {
		return -1, "", fmt.Errorf("opening directory %s: %w", dir, err)
	}
	if p.dirs[dir] == nil {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return -1, "", err
		}
		if err := p.remember(&dirState{entry: entry{path: dir, mtime: st.Mtim}, timeOnly: true}); err != nil {
			return -1, "", err
		}
	}
	return fd, path.Base(name), nil
}

// move renames an existing file. The new name must be free.
func (p *placer) move(from, to string) error {
	dir, base, err := p.parentOf(from)
	if err != nil {
		return err
	}
	if dir, err = unix.FcntlInt(uintptr(dir), unix.F_DUPFD_CLOEXEC, 0); err != nil { // the next lookup closes the cached descriptor
		return err
	}
	defer unix.Close(dir)
	next, name, err := p.parentOf(to)
	if err == nil {
		err = unix.Renameat2(dir, base, next, name, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return fmt.Errorf("renaming %s to %s: %w", from, to, err)
	}
	return nil
}

func (p *placer) has(name string) bool {
	parent, base, err := p.parent(name)
	var st unix.Stat_t
	return err == nil && unix.Fstatat(parent, base, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
}

// delete removes a path and everything below it, if it exists.
func (p *placer) delete(name string) error {
	if name == "." {
		return &RefusedError{Entry: name, Reason: "is the root, and that can't be deleted"}
	}
	if _, err := p.directory(path.Dir(name)); errors.Is(err, unix.ENOENT) {
		return nil
	}
	if _, _, err := p.parentOf(name); err != nil {
		return err
	}
	return p.remove(name)
}

// finish sets the owners, modes, attributes and times of directories. It goes deepest first, so that a directory without search
// permission does not block those below it.
func (p *placer) finish() error {
	names := make([]string, 0, len(p.dirs))
	for name := range p.dirs {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(b, a) })
	if i := slices.Index(names, "."); i >= 0 { // "." sorts among the others
		names = append(slices.Delete(names, i, i+1), ".")
	}
	for _, name := range names {
		if err := p.finishDir(name, p.dirs[name]); err != nil {
			return fmt.Errorf("finishing directory %s: %w", name, err)
		}
	}
	return nil
}

func (p *placer) finishDir(name string, d *dirState) error {
	fd, err := p.directory(name)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil // a later entry replaced it
	}
	if err != nil {
		return err
	}
	self := procPath(fd, ".")
	if d.timeOnly {
		return setTime(self, d.mtime)
	}
	return setMetadata(self, &d.entry, d.existed)
}

// setMetadata sets the owner, mode, attributes and time, in that order. A change of owner clears set-uid bits and capabilities,
// so it comes first. Only the last step changes the modification time.
func setMetadata(path string, e *entry, existed bool) error {
	if err := unix.Lchown(path, int(e.uid), int(e.gid)); err != nil {
		return fmt.Errorf("giving it to %d:%d: %w", e.uid, e.gid, err)
	}
	if e.kind() != unix.S_IFLNK {
		if err := unix.Chmod(path, e.mode&0o7777); err != nil {
			return fmt.Errorf("changing its mode: %w", err)
		}
	}
	return setAttributes(path, e, existed)
}

// setAttributes is setMetadata for a file whose owner and mode are already right.
func setAttributes(path string, e *entry, existed bool) error {
	if err := writeXattrs(path, e.xattrs, existed); err != nil {
		return err
	}
	return setTime(path, e.mtime)
}

func setTime(path string, mtime unix.Timespec) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, mtime}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("setting its time: %w", err)
	}
	return nil
}
