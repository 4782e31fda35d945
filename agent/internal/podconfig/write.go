package podconfig

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"
)

// A volume has the kubelet's layout, because programs watch for it: the files are in a version directory, the link ..data points
// to that, and each top-level name is a link through ..data.
const (
	dataLink      = "..data"
	nextLink      = "..data_tmp"
	versionLayout = "..2006_01_02_15_04_05.000000000"
)

// Publish makes a volume show the tree. All files change at once, and none if they are the same. It completes an interrupted call.
func (t Tree) Publish(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	version, err := root.Readlink(dataLink)
	if err != nil || !t.isAt(root, version) {
		version = time.Now().UTC().Format(versionLayout)
		if err := errors.Join(t.own(root, ".", 0o755), root.RemoveAll(nextLink)); err != nil {
			return err
		}
		if err := t.write(root, ".", version); err != nil {
			return errors.Join(err, root.RemoveAll(version))
		}
		if err := errors.Join(root.Symlink(version, nextLink), root.Rename(nextLink, dataLink)); err != nil {
			return err
		}
	}
	return t.link(root, version)
}

// link creates the top-level links, and removes old links and versions. The mount points of nested volumes stay.
func (t Tree) link(root *os.Root, version string) error {
	wanted := map[string]bool{dataLink: true, version: true}
	for name := range t.files {
		top, _, _ := strings.Cut(name, "/")
		wanted[top] = true
		if err := root.Symlink(path.Join(dataLink, top), top); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	entries, err := fs.ReadDir(root.FS(), ".")
	for _, e := range entries {
		if !wanted[e.Name()] && (e.Type() == fs.ModeSymlink || strings.HasPrefix(e.Name(), "..")) {
			err = errors.Join(err, root.RemoveAll(e.Name()))
		}
	}
	return err
}

// isAt reports whether a version directory has exactly the tree's files.
func (t Tree) isAt(root *os.Root, version string) bool {
	count := 0
	err := fs.WalkDir(root.FS(), version, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		count++
		data, err := root.ReadFile(name)
		if want, ok := t.files[name[len(version)+1:]]; !ok || !bytes.Equal(data, want.data) {
			return fs.ErrInvalid
		}
		return err
	})
	return err == nil && count == len(t.files)
}

// Copy replaces name in dir with the file or directory at subPath. If the tree lacks it, that is an empty directory.
func (t Tree) Copy(subPath, dir, name string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.RemoveAll(name); err != nil {
		return err
	}
	return t.write(root, path.Clean(subPath), name)
}

// write creates the part of the tree at from under the name to.
func (t Tree) write(root *os.Root, from, to string) error {
	if f, ok := t.files[from]; ok {
		return errors.Join(root.WriteFile(to, f.data, 0o600), t.own(root, to, f.mode))
	}
	if err := t.makeDirs(root, to); err != nil {
		return err
	}
	for name := range t.files {
		if rest, below := strings.CutPrefix(name, from+"/"); below || from == "." {
			at := path.Join(to, rest)
			if err := errors.Join(t.makeDirs(root, path.Dir(at)), t.write(root, name, at)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t Tree) makeDirs(root *os.Root, dir string) error {
	err := root.MkdirAll(dir, 0o700)
	for ; err == nil && dir != "."; dir = path.Dir(dir) {
		err = t.own(root, dir, 0o755)
	}
	return err
}

// own sets a file's group and its exact mode, whatever the umask.
func (t Tree) own(root *os.Root, name string, mode fs.FileMode) error {
	return errors.Join(root.Lchown(name, -1, t.group), root.Chmod(name, mode))
}

// MakeMountPoint creates name in the volume at dir, so that source can be mounted there.
func MakeMountPoint(dir, name, source string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	top, _, below := strings.Cut(name, "/")
	if _, err := root.Readlink(top); err == nil { // a mount through this link would vanish with the next update
		if below {
			return errors.New("it lies in a directory that updates of the volume replace; use one projected volume for both")
		}
		if err := root.Remove(top); err != nil {
			return err
		}
	}
	plain := Tree{group: -1}
	if info.IsDir() {
		return plain.makeDirs(root, name)
	}
	return errors.Join(plain.makeDirs(root, path.Dir(name)), root.WriteFile(name, nil, 0o600))
}
