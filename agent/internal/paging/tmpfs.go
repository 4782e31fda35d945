package paging

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// MountTmpfs gives the page stores below runDir a tmpfs of their own, with half of the memory as its bound, if they would be on another one.
// Distributions bound /run by a tenth or a fifth, and larger pods could come only while they stand still, or not at all. It outlasts the agent.
func MountTmpfs(runDir, dir string) error {
	if filepath.Dir(dir) != runDir { // somebody has chosen
		return nil
	}
	var fs unix.Statfs_t
	var above, here unix.Stat_t
	for _, err := range []error{unix.Statfs(dir, &fs), unix.Stat(runDir, &above), unix.Stat(dir, &here)} {
		if err != nil {
			return fmt.Errorf("looking at %s: %w", dir, err)
		}
	}
	if fs.Type != unix.TMPFS_MAGIC || above.Dev != here.Dev { // or it was done before
		return nil
	}
	if stores, err := os.ReadDir(dir); err != nil || len(stores) > 0 { // from which pods get their memory just now
		return err
	}
	if err := unix.Mount("drover", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=0700"); err != nil {
		return fmt.Errorf("mounting a tmpfs at %s: %w", dir, err)
	}
	return nil
}
