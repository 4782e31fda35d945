package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// restoreLinks handles layers that have files below a symbolic link of a lower layer, such as lib/new over lib -> usr/lib. Extracted
// in order, the file would land in usr/lib. But each layer is unpacked alone, so it has a directory lib, which overlayfs would show
// instead of the link. The upper gets the link back, and copies of the files where the link leads.
func (l layerStack) restoreLinks(p *placer) error {
	for i, layer := range slices.Backward(l) {
		copies := linkedCopies{names: map[uint64][]string{}, inode: map[string]uint64{}}
		for _, dir := range slices.Sorted(maps.Keys(layer.implied)) {
			if err := l.restoreLink(p, copies, i, dir); err != nil {
				return err
			}
		}
	}
	// The parents that this has created get their metadata from the layers.
	for _, dir := range p.implied() {
		d, err := l.directory(dir)
		if err != nil {
			return err
		}
		if d.entry != nil {
			p.dirs[dir].entry = *d.entry
		}
	}
	return nil
}

// restoreLink does nothing unless dir, which layer i implies, is a link in the image and leads to a directory or to nothing.
func (l layerStack) restoreLink(p *placer, copies linkedCopies, i int, dir string) error {
	link, at, err := l.lookup(dir)
	if err != nil || link == nil || link.kind() != unix.S_IFLNK || at < i {
		return err
	}
	if own, _, err := l[i].lstat(dir); err != nil || own == nil || !own.isDir() { // a later entry of the layer has replaced it
		return err
	}
	to, err := followLinks(dir, l[i:].readlink)
	if unresolvable(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if there, _, err := l.lookup(to); err != nil || there != nil && !there.isDir() {
		return err
	}
	delete(copies.inode, link.path)
	if err := p.place(link, nil); err != nil {
		return err
	}
	return filepath.WalkDir(filepath.Join(l[i].path, dir), func(file string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(file, l[i].path+"/")
		if err != nil || l[i].implied[name] {
			return err
		}
		return l.copyThroughLinks(p, copies, i, name)
	})
}

// copyThroughLinks copies a file of layer i to where its path leads, unless a higher layer has replaced or deleted it there.
func (l layerStack) copyThroughLinks(p *placer, copies linkedCopies, i int, name string) error {
	dir, err := followLinks(path.Dir(name), l[i:].readlink)
	if err != nil {
		return err
	}
	to := path.Join(dir, path.Base(name))
	for _, higher := range l[:i] {
		if e, last, err := higher.lstat(to); err != nil || last || e != nil && !higher.implied[to] {
			return err
		}
	}
	e, _, err := l[i].lstat(name)
	if err != nil || e == nil {
		return err
	}
	delete(copies.inode, to)
	if e.path = to; e.kind() == unix.S_IFCHR && e.rdev == 0 {
		// A whiteout with nothing to hide would be listed as a file. What it hides may be such a copy, too.
		if hidden, _, err := l.lookup(to); err != nil || hidden == nil {
			return errors.Join(err, p.delete(to))
		}
	}
	var st unix.Stat_t
	if err := unix.Lstat(filepath.Join(l[i].path, name), &st); err != nil {
		return err
	}
	if e.kind() == unix.S_IFREG && st.Nlink > 1 {
		if earlier := copies.add(p, st.Ino, to); earlier != "" {
			return p.place(&entry{path: to, hard: true, link: earlier}, nil)
		}
	}
	return p.place(e, func(f *os.File) error {
		from, err := os.Open(filepath.Join(l[i].path, name))
		if err != nil {
			return err
		}
		defer from.Close()
		return copySparse(f, from, e.size)
	})
}

// linkedCopies records where the hard-linked files of one layer were copied to, so that each is copied only once.
type linkedCopies struct {
	names map[uint64][]string // by inode number in the layer; some may have been replaced since
	inode map[string]uint64   // by name, until it is replaced
}

// add records a new name of a file. It returns an earlier name that is still in place, or "".
func (c linkedCopies) add(p *placer, inode uint64, name string) (earlier string) {
	names := c.names[inode]
	for ; len(names) > 0; names = names[:len(names)-1] {
		if last := names[len(names)-1]; c.inode[last] == inode && p.has(last) {
			earlier = last
			break
		}
	}
	c.names[inode], c.inode[name] = append(names, name), inode
	return earlier
}

func (l layerStack) readlink(name string) (string, error) {
	e, _, err := l.lookup(name)
	if err != nil || e == nil {
		return "", err
	}
	return e.link, nil
}

// lookup returns the entry of the topmost layer that describes a path, and that layer's index. An implied directory describes
// nothing. The entry is nil if there is none, or if it is a whiteout.
func (l layerStack) lookup(name string) (e *entry, at int, err error) {
	for i, layer := range l {
		e, last, err := layer.lstat(name)
		switch {
		case err != nil, e != nil && e.kind() == unix.S_IFCHR && e.rdev == 0:
			return nil, 0, err
		case last, e != nil && !layer.implied[name]:
			return e, i, nil
		}
	}
	return nil, 0, nil
}

// lstat is find for a file of any type.
func (l notedLayer) lstat(name string) (e *entry, last bool, err error) {
	parent, last, err := l.find(path.Dir(name))
	if err != nil || parent == nil {
		return nil, last, err
	}
	here := filepath.Join(l.path, name)
	var st unix.Stat_t
	if err := unix.Lstat(here, &st); errors.Is(err, unix.ENOENT) {
		return nil, last, nil
	} else if err != nil {
		return nil, false, fmt.Errorf("looking at %s: %w", here, err)
	}
	e = &entry{path: name, mode: st.Mode, uid: st.Uid, gid: st.Gid, rdev: st.Rdev, size: st.Size, mtime: st.Mtim}
	if e.xattrs, err = readXattrs(here); err == nil && e.kind() == unix.S_IFLNK {
		e.link, err = os.Readlink(here)
	}
	return e, last || !e.isDir() || isOpaque(here), err
}
