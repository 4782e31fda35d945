package volumes

import (
	"encoding/json"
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

	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
)

// layerNotes lists the directories of a layer that overlayfs could show incorrectly. It is stored next to the layer.
//
// There are two cases. First, a layer may contain files without an entry for their directory. The owner, mode and times from
// the layer below should then apply, but overlayfs shows those of the topmost directory. Second, overlayfs honours whiteouts
// only in directories that exist in several layers; elsewhere it lists them as files that can't be opened. In both cases the
// directory is created in the upper, with the correct metadata.
type layerNotes struct {
	Implied []string `json:"implied,omitempty"` // directories that the tar doesn't describe
	Hiding  []string `json:"hiding,omitempty"`  // directories that hold whiteouts

	dropped droppedXattrs // only for the log; not stored
}

func (n layerNotes) write(path string) error {
	if len(n.Implied)+len(n.Hiding) == 0 {
		return nil
	}
	content, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

func (s *Store) readNotes(layer state.Digest) (n layerNotes, err error) {
	content, err := bounded.ReadRecord(s.notesPath(layer))
	if errors.Is(err, fs.ErrNotExist) {
		return layerNotes{}, nil
	}
	if err != nil {
		return layerNotes{}, err
	}
	if err := json.Unmarshal(content, &n); err != nil {
		return layerNotes{}, fmt.Errorf("notes on layer %s: %w: %w", layer.Short(), ErrCorrupt, err)
	}
	return n, nil
}

// stack returns the visible layers in the order that overlayfs needs: topmost first, without duplicates. A repeated layer hides
// its earlier copy. A layer with an opaque root hides all layers below it; overlayfs ignores that attribute on a root.
func (s *Store) stack(lowers []state.Digest) []state.Digest {
	var stack []state.Digest
	for _, lower := range slices.Backward(lowers) {
		if !slices.Contains(stack, lower) {
			stack = append(stack, lower)
		}
		if isOpaque(s.layerPath(lower)) {
			break
		}
	}
	return stack
}

func isOpaque(dir string) bool {
	value, err := readXattr(dir, opaqueXattr)
	return err == nil && string(value) == "y"
}

// makeUpper creates an upper with the root and the directories that overlayfs would show incorrectly, see layerNotes.
func (s *Store) makeUpper(upper string, lowers []state.Digest) error {
	if _, err := os.Lstat(upper); err == nil {
		return nil // it was created by a rename, so it is complete
	}
	made := upper + draftUpper
	if err := makeEmptyDir(made); err != nil {
		return err
	}
	tree, err := openTree(made)
	if err != nil {
		return err
	}
	defer tree.close()
	p := newPlacer(tree, true)
	layers, err := s.notedStack(lowers)
	if err != nil {
		return err
	}
	dirs, err := layers.showing()
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := p.place(dir, nil); err != nil {
			return err
		}
	}
	if err := layers.restoreLinks(p); err != nil {
		return err
	}
	if err := p.finish(); err != nil {
		return err
	}
	return os.Rename(made, upper)
}

func (s *Store) notedStack(lowers []state.Digest) (layerStack, error) {
	var layers layerStack
	for _, layer := range s.stack(lowers) {
		notes, err := s.readNotes(layer)
		if err != nil {
			return nil, err
		}
		layers = append(layers, notedLayer{path: s.layerPath(layer), implied: set(notes.Implied), hiding: set(notes.Hiding)})
	}
	return layers, nil
}

// showing returns the directories that an upper over these layers must have, parents first.
func (l layerStack) showing() ([]*entry, error) {
	names := map[string]bool{".": true}
	for _, layer := range l {
		noted := maps.Clone(layer.implied)
		maps.Copy(noted, layer.hiding)
		for dir := range noted {
			d, err := l.directory(dir)
			if err != nil {
				return nil, err
			}
			for ; d.isWrong() && dir != "."; dir = path.Dir(dir) { // include its parents
				names[dir] = true
			}
		}
	}
	var dirs []*entry
	for name := range names {
		d, err := l.directory(name)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, d.entry)
	}
	slices.SortFunc(dirs, func(a, b *entry) int { return strings.Compare(a.path, b.path) })
	return dirs, nil
}

func set[T comparable](all []T) map[T]bool {
	m := make(map[T]bool, len(all))
	for _, one := range all {
		m[one] = true
	}
	return m
}

// layerStack is the layers of an overlay, the topmost first.
type layerStack []notedLayer

type notedLayer struct {
	path            string
	implied, hiding map[string]bool
}

// shownDir describes one directory across the layers.
type shownDir struct {
	entry   *entry // correct metadata, from the topmost layer that describes it; nil if no layer shows it
	layers  int    // number of visible layers that have it
	implied bool   // the topmost layer only implies it, and a lower one describes it
	hiding  bool   // a layer has a whiteout in it
}

// isWrong reports whether overlayfs would show the directory incorrectly.
func (d shownDir) isWrong() bool { return d.implied || d.hiding && d.layers == 1 }

func (l layerStack) directory(name string) (d shownDir, err error) {
	described := false
	for _, layer := range l {
		found, last, err := layer.find(name)
		if err != nil {
			return shownDir{}, err
		}
		if found != nil {
			if d.layers++; d.entry == nil || !described && !layer.implied[name] {
				d.implied = d.entry != nil
				d.entry = found
			}
			described = described || !layer.implied[name]
			d.hiding = d.hiding || layer.hiding[name]
		}
		if last {
			break
		}
	}
	return d, nil
}

// find returns the entry of a directory in the layer, or nil. last reports whether the layer hides that path in the layers
// below.
func (l notedLayer) find(name string) (e *entry, last bool, err error) {
	elements := strings.Split(name, "/")
	for i := range elements {
		here := filepath.Join(l.path, filepath.Join(elements[:i+1]...))
		var st unix.Stat_t
		if err := unix.Lstat(here, &st); errors.Is(err, unix.ENOENT) {
			return nil, last, nil
		} else if err != nil {
			return nil, false, fmt.Errorf("looking at %s: %w", here, err)
		}
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return nil, true, nil
		}
		last = last || isOpaque(here)
		if i < len(elements)-1 {
			continue
		}
		e = &entry{path: name, mode: st.Mode, uid: st.Uid, gid: st.Gid, mtime: st.Mtim}
		if e.xattrs, err = readXattrs(here); err != nil {
			return nil, false, err
		}
		e.xattrs = slices.DeleteFunc(e.xattrs, func(x xattr) bool { return x.name == opaqueXattr })
	}
	return e, last, nil
}
