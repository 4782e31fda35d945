package inodes

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Unwritten returns how many bytes of new data the image of dir has accepted and not begun to write. The disk under it does not
// count them yet.
func Unwritten(dir string) (int64, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return 0, fmt.Errorf("finding the image of %s: %w", dir, err)
	}
	counter, err := os.Open(fmt.Sprintf("/sys/fs/ext4/loop%d/delayed_allocation_blocks", unix.Minor(st.Dev)))
	if err != nil {
		return 0, err
	}
	defer counter.Close()
	var blocks int64
	if _, err := fmt.Fscan(counter, &blocks); err != nil {
		return 0, fmt.Errorf("reading %s: %w", counter.Name(), err)
	}
	return blocks * blockSize, nil
}
