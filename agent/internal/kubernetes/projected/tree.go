package projected

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"
	"time"
)

// Limits for all volumes of a pod together. One ConfigMap or Secret holds at most 1 MiB.
const (
	maxBytes   = 64 << 20
	maxFiles   = 1 << 15
	maxEncoded = 2 * maxBytes
	// allowedMode is what the kubelet can set. It makes directories setgid for fsGroup.
	allowedMode = fs.ModeDir | fs.ModeSetgid | fs.ModePerm
)

var errTooLarge = fmt.Errorf("the pod's ConfigMap, Secret and projected volumes exceed %d MiB or %d files", maxBytes>>20, maxFiles)

// budget is what is left of the limits.
type budget struct{ bytes, files int64 }

func newBudget() *budget { return &budget{maxBytes, maxFiles} }

func (b *budget) take(size int64) error {
	if b.bytes, b.files = b.bytes-size, b.files-1; b.bytes < 0 || b.files < 0 {
		return errTooLarge
	}
	return nil
}

// A tree is a file, or a directory and all below it. Its first entry has the path ".", and a directory comes before its contents.
type tree []entry

type entry struct {
	Path     string      `json:"path"`
	Mode     fs.FileMode `json:"mode"`
	UID      uint32      `json:"uid,omitempty"`
	GID      uint32      `json:"gid,omitempty"`
	Modified int64       `json:"modified"` // Unix time in nanoseconds
	Data     []byte      `json:"data,omitempty"`
}

func readTree(root *os.Root, top string, left *budget) (t tree, err error) {
	err = fs.WalkDir(root.FS(), top, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		owner, ok := info.Sys().(*syscall.Stat_t)
		if !ok || !info.IsDir() && !info.Mode().IsRegular() {
			return fmt.Errorf("%s is neither a file nor a directory", name)
		}
		e := entry{Path: path.Clean("." + name[len(top):]), Mode: info.Mode() & allowedMode, UID: owner.Uid, GID: owner.Gid, Modified: info.ModTime().UnixNano()}
		if info.IsDir() {
			err = left.take(0)
		} else if err = left.take(info.Size()); err == nil {
			e.Data, err = root.ReadFile(name)
		}
		t = append(t, e)
		return err
	})
	return t, err
}

// check checks a tree that comes from another node.
func (t tree) check(left *budget) error {
	if len(t) == 0 || t[0].Path != "." {
		return errors.New("it has no top directory")
	}
	for _, e := range t {
		if err := left.take(int64(len(e.Data))); err != nil {
			return err
		}
		if !fs.ValidPath(e.Path) || e.Mode&^allowedMode != 0 || e.Mode&fs.ModeSetgid != 0 && !e.Mode.IsDir() {
			return fmt.Errorf("the kubelet can't have written %.256q with the mode %s", e.Path, e.Mode)
		}
	}
	return nil
}

// equal ignores the times.
func (t tree) equal(other tree) bool {
	return slices.EqualFunc(t, other, func(a, b entry) bool {
		return a.Path == b.Path && a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID && bytes.Equal(a.Data, b.Data)
	})
}

// write creates the tree at top, which must not exist.
func (t tree) write(root *os.Root, top string) error {
	for _, e := range t {
		name := path.Join(top, e.Path)
		var err error
		if e.Mode.IsDir() {
			err = root.Mkdir(name, 0o700)
		} else {
			err = root.WriteFile(name, e.Data, 0o600)
		}
		if err == nil {
			err = errors.Join(root.Lchown(name, int(e.UID), int(e.GID)), root.Chmod(name, e.Mode))
		}
		if err != nil {
			return err
		}
	}
	return t.setTimes(root, top)
}

// setTimes keeps a program that polls the modification time from seeing a change.
func (t tree) setTimes(root *os.Root, top string) error {
	for _, e := range t {
		if err := root.Chtimes(path.Join(top, e.Path), time.Time{}, time.Unix(0, e.Modified)); err != nil {
			return err
		}
	}
	return nil
}
