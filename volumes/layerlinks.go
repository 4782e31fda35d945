package volumes

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is how many symbolic links the kernel follows in one path (path_resolution(7)).
const maxLinks = 40

// followLinks resolves the symbolic links in a path as the kernel would inside a chroot: "/" and ".." stop at the root. Elements
// need not exist. readlink returns the target of a path that has no links above it, or "" if it is not a link.
func followLinks(name string, readlink func(name string) (string, error)) (string, error) {
	done, rest := ".", name
	for followed := 0; rest != ""; {
		var element string
		element, rest, _ = strings.Cut(rest, "/")
		if element == ".." {
			done = path.Dir(done)
			continue
		}
		next := path.Join(done, element)
		if len(next) > maxPath || len(element) > maxName {
			return "", unix.ENAMETOOLONG
		}
		target, err := readlink(next)
		if err != nil {
			return "", err
		}
		if target == "" {
			done = next
			continue
		}
		if followed++; followed > maxLinks {
			return "", unix.ELOOP
		}
		if rest = target + "/" + rest; path.IsAbs(target) {
			done = "."
		}
	}
	return done, nil
}

// layerLinks tracks the symbolic links that the entries of a tar have made so far. It works without the file system, so that
// unpacking and verifying a layer see the same paths, and the placer never has to follow a link.
type layerLinks struct {
	targets map[string]string          // by path
	below   map[string]map[string]bool // for each directory, its children that are links or have links below them
	bytes   int64                      // limited like the names of directories
}

func newLayerLinks() *layerLinks {
	return &layerLinks{targets: map[string]string{}, below: map[string]map[string]bool{}}
}

// resolve replaces the links among the parents of e, and of the file that a hard link names, with what they lead to.
func (l *layerLinks) resolve(e *entry) error {
	name, err := l.inRealDir(e.path)
	if err == nil && e.hard {
		e.link, err = l.inRealDir(e.link)
	}
	if err != nil {
		return &RefusedError{Entry: shorten(e.path), Reason: "has no place: " + err.Error(), cause: err}
	}
	e.path = name
	return nil
}

func (l *layerLinks) inRealDir(name string) (string, error) {
	dir, err := followLinks(path.Dir(name), func(name string) (string, error) { return l.targets[name], nil })
	if name = path.Join(dir, path.Base(name)); err == nil && len(name) > maxPath {
		err = unix.ENAMETOOLONG
	}
	return name, err
}

// record notes a resolved entry, which replaces whatever had its name.
func (l *layerLinks) record(e *entry) error {
	if e.isDir() {
		delete(l.targets, e.path)
		return nil
	}
	target := e.link
	if e.hard {
		target = l.targets[e.link]
	}
	if l.forget(e.path); target == "" {
		return nil
	}
	l.targets[e.path] = target
	l.bytes += int64(len(target))
	for name := e.path; name != "." && !l.below[path.Dir(name)][name]; name = path.Dir(name) {
		dir := path.Dir(name)
		if l.below[dir] == nil {
			l.below[dir] = map[string]bool{}
		}
		l.below[dir][name] = true
		l.bytes += int64(len(name))
	}
	if l.bytes > maxDirBytes {
		return fmt.Errorf("entry %q: %w: too many symbolic links", shorten(e.path), ErrTooLarge)
	}
	return nil
}

func (l *layerLinks) forget(name string) {
	delete(l.targets, name)
	for child := range l.below[name] {
		l.forget(child)
	}
	delete(l.below, name)
}

// unresolvable reports whether followLinks failed because of the links themselves.
func unresolvable(err error) bool {
	return errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENAMETOOLONG)
}
