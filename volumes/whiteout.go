package volumes

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// File names with which a layer hides files of lower layers (image-spec, layer.md, "Whiteouts").
const (
	whiteoutPrefix = ".wh."         // prefix of the hidden name
	opaqueMark     = ".wh..wh..opq" // hides all lower content of its directory
	aufsPrefix     = ".wh..wh."     // prefix of the internal files of AUFS, which introduced whiteouts
	// aufsLinks is where AUFS keeps files that have hard links. It exists only while a layer is unpacked, for those links.
	aufsLinks = ".wh..wh.plnk"
)

func inAUFSLinks(name string) bool {
	return name == aufsLinks || strings.HasPrefix(name, aufsLinks+"/")
}

// whiteouts collects the whiteouts of a layer. They apply only to lower layers, wherever they appear in the tar, so they are
// placed after all other entries.
type whiteouts struct {
	hidden []string        // paths
	opaque []string        // directories
	hiding map[string]bool // directories in which whiteouts were made
}

// take records e and returns true if it is a whiteout, which only its name decides. It also returns true for the internal
// files of AUFS, which are skipped.
func (w *whiteouts) take(e *entry, kind tarKind) (bool, error) {
	if kind == volumeTar {
		return false, nil
	}
	refuse := func(reason string) (bool, error) { return false, &RefusedError{Entry: e.path, Reason: reason} }
	dir, base := path.Dir(e.path), path.Base(e.path)
	if kind == layerTar && strings.HasPrefix(e.path, aufsPrefix) && e.path != opaqueMark {
		return !inAUFSLinks(e.path), nil
	}
	if strings.HasPrefix(dir, whiteoutPrefix) || strings.Contains(dir, "/"+whiteoutPrefix) {
		return refuse("lies in a directory with the name of an OCI whiteout")
	}
	if !strings.HasPrefix(base, whiteoutPrefix) {
		return false, nil
	}
	name := strings.TrimPrefix(base, whiteoutPrefix)
	switch {
	case kind == rootTar: // it would silently become an ordinary file
		return refuse("is an OCI whiteout: give the root file system as one flat tar, or the image as an OCI layout")
	case base == opaqueMark:
		w.opaque = append(w.opaque, dir)
	case strings.HasPrefix(base, aufsPrefix):
	case name == "" || name == "." || name == "..":
		return refuse("is an OCI whiteout of no possible name")
	default:
		w.hidden = append(w.hidden, path.Join(dir, name))
	}
	return true, nil
}

// place writes the whiteouts in overlayfs's format (Documentation/filesystems/overlayfs.rst, "whiteouts and opaque
// directories").
func (w *whiteouts) place(p *placer) error {
	for _, dir := range w.opaque {
		if err := p.makeOpaque(dir); err != nil {
			return err
		}
	}
	w.hiding = map[string]bool{}
	for _, name := range w.outermost() {
		made, err := p.hide(name)
		if err != nil {
			return err
		}
		if made {
			w.hiding[path.Dir(name)] = true
		}
	}
	return nil
}

// outermost returns the hidden paths, except those inside a hidden or opaque directory.
func (w *whiteouts) outermost() []string {
	gone := set(w.opaque)
	if gone["."] {
		return nil
	}
	slices.Sort(w.hidden)
	return slices.DeleteFunc(slices.Compact(w.hidden), func(name string) bool {
		above := beneathAny(gone, name)
		gone[name] = true // hidden by a whiteout, or by the layer's own file of that name
		return above
	})
}

// beneathAny reports whether name is below any path in set.
func beneathAny(set map[string]bool, name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if set[dir] {
			return true
		}
	}
	return false
}

// hide creates a whiteout and reports whether it did. None is needed if the layer has its own file of that name.
func (p *placer) hide(name string) (bool, error) {
	parent, base, err := p.parentOf(name)
	if err != nil {
		return false, err
	}
	err = unix.Mknodat(parent, base, unix.S_IFCHR, 0)
	if err == nil {
		return true, nil
	}
	var st unix.Stat_t
	if errors.Is(err, unix.EEXIST) {
		err = unix.Fstatat(parent, base, &st, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err != nil {
		return false, fmt.Errorf("making a whiteout of %s: %w", name, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return false, nil
	}
	return false, p.makeOpaque(name) // otherwise lower content would show through
}

// makeOpaque marks a directory of the layer as opaque, and creates it if needed.
func (p *placer) makeOpaque(dir string) error {
	mark := xattr{opaqueXattr, []byte("y")}
	if _, err := p.directory(dir); err != nil {
		if !errors.Is(err, unix.ENOENT) {
			return err
		}
		if _, _, err := p.parentOf(path.Join(dir, "x")); err != nil {
			return err
		}
	}
	d := p.dirs[dir]
	if !slices.ContainsFunc(d.xattrs, func(x xattr) bool { return x.name == mark.name }) {
		d.xattrs = append(d.xattrs, mark)
	}
	return nil
}
