package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inodes"
)

// inodeXattr notes the inode number that a file should have, where numbers can't be chosen. [Copy] reads it.
const inodeXattr = "trusted.drover.inode"

// shownInode returns the inode number that programs see for a file. An overlay shows a copied-up file with the number of its
// original.
func (p *packer) shownInode(e *entry) uint64 {
	own := p.now.files[e.path].ino
	root := rootIn(filepath.Dir(p.upper))
	dir, base, err := p.parent(e.path)
	if root.Upper != p.upper || e.isDir() || err != nil {
		return own
	}
	if _, err := unix.Lgetxattr(procPath(dir, base), overlayPrefix+"origin", nil); err != nil {
		return own
	}
	merged, err := openTree(root.Path)
	if err != nil {
		return own
	}
	defer merged.close()
	if shown, err := merged.inodeOf(e.path); err == nil {
		return shown
	}
	return own
}

func (t *tree) inodeOf(name string) (uint64, error) {
	dir, base, err := t.parent(name)
	if err != nil {
		return 0, err
	}
	r, err := statAt(dir, base)
	return r.ino, err
}

// noted returns the number in a file's inodeXattr or birthXattr, or 0 if it has none.
func (t *tree) noted(name, attribute string) (uint64, error) {
	dir, base, err := t.parent(name)
	if err != nil {
		return 0, err
	}
	text, err := readXattr(procPath(dir, base), attribute)
	if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.EOPNOTSUPP) {
		return 0, fmt.Errorf("reading attribute %s of %s: %w", attribute, name, err)
	}
	number, _ := strconv.ParseUint(string(text), 10, 64) // any other text is not ours
	return number, nil
}

// numbers gives the files of a tree on an image the inode numbers of their entries. A nil *numbers creates files as usual.
//
// A file that was updated in place, or whose number was taken when it was created, is renumbered at the end of the snapshot.
// If two entries claim a number, the later one wins: the sender has deleted the first file meanwhile.
type numbers struct {
	goal  *inodes.Goal
	owed  map[uint64]string   // by inode number: the file that should have it, but doesn't yet
	names map[uint64][]string // by inode number: all names in the tree; nil until needed

	births map[string]int64 // by name: the birth times that entries have asked for
}

func openNumbers(t *tree) (*numbers, error) {
	goal, err := inodes.OpenGoal(t.root)
	if goal == nil {
		return nil, err
	}
	return &numbers{goal: goal, owed: map[uint64]string{}, births: map[string]int64{}}, nil
}

func (n *numbers) close() {
	if n != nil {
		_ = n.goal.Close() // a goal that stays set only changes where ext4 puts new files
	}
}

// create creates a file of any type but a directory.
func (n *numbers) create(e *entry, parent int, base string, write func(*os.File) error) error {
	if n == nil {
		return create(e, parent, base, write)
	}
	if _, err := n.createEmpty(e, parent, base); err != nil || e.kind() != unix.S_IFREG {
		return err
	}
	fd, err := unix.Openat(parent, base, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), e.path)
	return errors.Join(write(f), f.Close())
}

// makeDir is the function makeDir for an entry.
func (n *numbers) makeDir(e *entry, parent int, base string) (existed bool, err error) {
	if n == nil {
		return makeDir(parent, base)
	}
	if r, err := statAt(parent, base); err == nil && r.isDir() {
		return true, nil
	}
	if _, err := removeAt(parent, base); err != nil {
		return false, err
	}
	_, err = n.createEmpty(e, parent, base)
	return false, err
}

// createEmpty creates a file of any type, and reports whether it has the entry's number. If that is taken, the file gets a spare
// one. ext4 would give it the next, which usually belongs to the next entry.
func (n *numbers) createEmpty(e *entry, parent int, base string) (numbered bool, err error) {
	createAs := func(inode uint64) error {
		if err := n.goal.Set(inode); err != nil {
			return err
		}
		if e.isDir() {
			return unix.Mkdirat(parent, base, 0o700)
		}
		return create(e, parent, base, func(*os.File) error { return nil })
	}
	if err := createAs(e.ino); err != nil || !n.goal.Has(e.ino) {
		return false, err
	}
	if r, err := statAt(parent, base); err != nil || r.ino == e.ino {
		return true, err
	}
	if _, err := removeAt(parent, base); err != nil {
		return false, err
	}
	return false, createAs(0)
}

// noteInode records the number of an entry that has just been placed, unless the file already has it.
func (p *placer) noteInode(e *entry) error {
	if p.numbers == nil {
		dir, base, err := p.parent(e.path)
		if err != nil {
			return err
		}
		err = unix.Lsetxattr(procPath(dir, base), inodeXattr, strconv.AppendUint(nil, e.ino, 10), 0)
		if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPERM) {
			return nil
		}
		return err
	}
	if e.path == "." || !p.numbers.goal.Has(e.ino) { // the root got its number with the image
		return nil
	}
	has, err := p.inodeOf(e.path)
	if delete(p.numbers.owed, e.ino); has != e.ino {
		p.numbers.owed[e.ino] = e.path
	}
	return err
}

// renumberAll gives files the numbers that they are owed. upper is the path of the tree.
func (p *placer) renumberAll(ctx context.Context, upper string) error {
	if p.numbers == nil {
		return nil
	}
	for inode, name := range p.numbers.owed {
		done, err := p.renumber(ctx, upper, name, inode)
		if err == nil && !done {
			if err = p.evict(ctx, upper, inode); err == nil {
				done, err = p.renumber(ctx, upper, name, inode)
			}
		}
		if err == nil && !done {
			err = errors.New("something outside the directory has it")
		}
		if err != nil {
			return fmt.Errorf("giving %s its inode number %d: %w", name, inode, err)
		}
	}
	return nil
}

// evict frees a number. The file that has it is owed another, or is deleted by a later snapshot.
func (p *placer) evict(ctx context.Context, upper string, inode uint64) error {
	names, err := p.numbers.namesOf(ctx, upper, inode)
	if err != nil || len(names) == 0 || names[0] == "." {
		return err
	}
	_, err = p.renumber(ctx, upper, names[0], 0)
	return err
}

// namesOf returns the names of a file. The first call scans the tree.
func (n *numbers) namesOf(ctx context.Context, upper string, inode uint64) ([]string, error) {
	if n.names == nil {
		all, err := Scan(ctx, upper)
		if err != nil {
			return nil, err
		}
		n.names = make(map[uint64][]string, len(all.order))
		for _, name := range all.order {
			r := all.files[name]
			if r.isWhiteout() { // a scan leaves out their numbers
				if r, err = statAt(unix.AT_FDCWD, filepath.Join(upper, name)); err != nil {
					return nil, err
				}
			}
			n.names[r.ino] = append(n.names[r.ino], name)
		}
	}
	return n.names[inode], nil
}

// renumber replaces a file with a copy that has another inode number, or a spare one for 0. It changes nothing, and returns
// false, if the number is taken.
func (p *placer) renumber(ctx context.Context, upper, name string, inode uint64) (done bool, err error) {
	parent, base, err := p.parentOf(name)
	if err != nil {
		return false, err
	}
	r, err := statAt(parent, base)
	if err != nil || r.ino == inode {
		return true, err
	}
	names := []string{name}
	if r.nlink > 1 && !r.isDir() {
		if names, err = p.numbers.namesOf(ctx, upper, r.ino); err != nil {
			return false, err
		}
	}
	e := &entry{path: name, rdev: r.rdev, ino: inode}
	if err := p.complete(e, r.scanned(time.Time{})); err != nil {
		return false, err
	}
	draft := fmt.Sprint(".drover-inode-", r.ino)
	if numbered, err := p.numbers.createEmpty(e, parent, draft); err != nil {
		return false, err
	} else if !numbered && inode != 0 {
		_, err := removeAt(parent, draft)
		return false, err
	}
	if err := moveContent(ctx, parent, base, draft, r); err != nil {
		return false, err
	}
	if err := errors.Join(setMetadata(procPath(parent, draft), e, true), unix.Renameat(parent, draft, parent, base)); err != nil {
		return false, err
	}
	p.forget()
	for _, other := range names {
		if other != name {
			err = errors.Join(err, p.put(&entry{path: other, hard: true, link: name}, nil))
		}
	}
	if err != nil || p.numbers.names == nil {
		return true, err
	}
	delete(p.numbers.names, r.ino)
	inode, err = p.inodeOf(name)
	p.numbers.names[inode] = names
	return true, err
}

// moveContent gives an empty file or directory the content of another in the same directory.
func moveContent(ctx context.Context, parent int, fromName, toName string, r record) error {
	if !r.isDir() && r.kind() != unix.S_IFREG {
		return nil
	}
	from, err := os.OpenFile(procPath(parent, fromName), os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	if !r.isDir() {
		to, err := os.OpenFile(procPath(parent, toName), os.O_WRONLY|unix.O_NOFOLLOW, 0)
		if err != nil {
			return err
		}
		return errors.Join(copyContent(ctx, to, from, r.size), to.Close())
	}
	children, err := from.Readdirnames(-1)
	for _, child := range children {
		err = errors.Join(err, unix.Renameat(int(from.Fd()), child, parent, path.Join(toName, child)))
	}
	return err
}
