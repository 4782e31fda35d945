package fileid

import (
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/internal/inodes"
)

// Policy is the value of a pod's annotation. Without one, only directories with an open SQLite database keep their inode numbers:
// SQLite stops writing when they change, and the image that keeps them makes fsync slower.
type Policy string

// The values of the annotation.
const (
	Keep Policy = "keep" // all directories keep their inode numbers, and volumes are on an image from the start
	Off  Policy = "off"  // no directory gets an image
)

// Keeps reports whether a directory keeps its inode numbers, given the pod's open files.
func (p Policy) Keeps(dir driver.Dir, open []File) bool {
	if p == Off {
		return false
	}
	return p == Keep || inodes.OnImage(dir.Path) || slices.ContainsFunc(open, func(f File) bool { return f.SQLite && f.Dir == dir })
}

// KeepsBirths reports whether a directory on disk keeps the birth times of its files.
func (p Policy) KeepsBirths(dir driver.Dir) bool { return p == Keep && !dir.IsRoot() }

// InMemory returns a pod's tmpfs directories; see [driver.Layout].
func InMemory(tmpfs map[string]string) (dirs []driver.Dir) {
	for _, name := range slices.Sorted(maps.Keys(tmpfs)) {
		dirs = append(dirs, driver.Dir{Name: name, Path: tmpfs[name]})
	}
	return dirs
}

// Highest returns the highest inode number to keep in a tmpfs, given the pod's open files. Each number up to it lengthens
// the pause, whether or not a file has it.
func (p Policy) Highest(tmpfs string, open []File) (inode uint64) {
	if p == Keep {
		return criu.MaxTmpfsInode
	}
	for _, f := range open {
		if p != Off && f.SQLite && f.Dir.Name == tmpfs && f.Inode <= criu.MaxTmpfsInode {
			inode = max(inode, f.Inode)
		}
	}
	return inode
}
