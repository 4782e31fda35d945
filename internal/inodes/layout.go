package inodes

import (
	"errors"
	"fmt"
	"math/bits"

	"golang.org/x/sys/unix"
)

const (
	minInodes = 1 << 24
	maxInodes = 1 << 30
	// bytesPerInode is the least image size for each inode. ext4 has room for one inode per block.
	bytesPerInode = 8 << 10
	// maxSize is the largest power of two that a file on ext4 can have as its size.
	maxSize = maxInodes * bytesPerInode
)

// Layout is what an image needs to give the files of a directory the numbers that they have on another host.
type Layout struct {
	Inodes uint64 `json:"inodes"` // the highest number; a power of two
	Root   uint64 `json:"root"`   // the number of the directory itself; 0 for any
}

// LayoutOf returns the layout for copies of dir.
func LayoutOf(dir string) (Layout, error) {
	var st unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Stat(dir, &st), unix.Statfs(dir, &fs)); err != nil {
		return Layout{}, fmt.Errorf("inspecting %s: %w", dir, err)
	}
	highest := max(1<<28, 2*st.Ino) // a guess for file systems that count upwards, such as Btrfs
	switch fs.Type {
	case unix.EXT4_SUPER_MAGIC:
		highest = fs.Files
	case unix.XFS_SUPER_MAGIC: // the number is the inode's position on the disk, with gaps between allocation groups
		highest = fs.Blocks * uint64(fs.Bsize) / 256
	}
	l := Layout{Inodes: powerOfTwo(highest, minInodes, maxInodes)}
	if l.Has(st.Ino) {
		l.Root = st.Ino
	}
	return l, nil
}

// Has reports whether an image with this layout can give a file that number.
func (l Layout) Has(inode uint64) bool { return inode >= firstInode && inode <= l.Inodes }

// check validates a layout from another host.
func (l Layout) check() error {
	if l.Inodes != powerOfTwo(l.Inodes, minInodes, maxInodes) || l.Root != 0 && !l.Has(l.Root) {
		return fmt.Errorf("no image can have %d inodes with a directory numbered %d", l.Inodes, l.Root)
	}
	return nil
}

// powerOfTwo rounds n up to a power of two between two others.
func powerOfTwo(n, least, most uint64) uint64 { return 1 << bits.Len64(min(max(n, least), most)-1) }
