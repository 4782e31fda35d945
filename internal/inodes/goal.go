package inodes

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// firstInode is the lowest number that ext4 does not reserve (EXT4_GOOD_OLD_FIRST_INO).
const firstInode = 11

// A Goal chooses the inode numbers of new files on an image, through inode_goal (Documentation/admin-guide/ext4.rst). The
// setting applies to the whole file system, so nobody else may create files meanwhile.
type Goal struct {
	setting *os.File
	inodes  uint64
}

// OpenGoal returns the Goal of the image that an open directory is on, or nil if it is on none.
func OpenGoal(dir int) (*Goal, error) {
	var st unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Fstat(dir, &st), unix.Fstatfs(dir, &fs)); err != nil || !IsImage(st.Dev) {
		return nil, err
	}
	setting, err := os.OpenFile(fmt.Sprintf("/sys/fs/ext4/loop%d/inode_goal", unix.Minor(st.Dev)), os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	return &Goal{setting, fs.Files}, nil
}

// Has reports whether a file on the image can have that number.
func (g *Goal) Has(inode uint64) bool { return inode >= firstInode && inode <= g.inodes }

// Set gives the next new file that number if it is free, and otherwise a higher one. For a number that the image does not have,
// such as 0, the file gets one near the end, where it is unlikely to be in the way.
func (g *Goal) Set(inode uint64) error {
	if !g.Has(inode) {
		inode = g.inodes - g.inodes/16
	}
	return g.write(inode)
}

func (g *Goal) write(inode uint64) error {
	_, err := g.setting.WriteAt(strconv.AppendUint(nil, inode, 10), 0)
	return err
}

// Close lets ext4 choose the numbers again.
func (g *Goal) Close() error { return errors.Join(g.write(0), g.setting.Close()) }
