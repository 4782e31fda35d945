package paging

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// MountTmpfs mounts a separate tmpfs, limited to half of RAM, for the page stores in dir if they would otherwise share the
// tmpfs of runDir. Distributions limit /run to a tenth or a fifth of RAM, so larger pods could move only while frozen, or not
// at all. The mount outlives the agent.
func MountTmpfs(runDir, dir string) error {
	if filepath.Dir(dir) != runDir { // the operator has chosen another directory
		return nil
	}
	var fs unix.Statfs_t
	var above, here unix.Stat_t
	for _, err := range []error{unix.Statfs(dir, &fs), unix.Stat(runDir, &above), unix.Stat(dir, &here)} {
		if err != nil {
			return fmt.Errorf("inspecting %s: %w", dir, err)
		}
	}
	if fs.Type != unix.TMPFS_MAGIC || above.Dev != here.Dev { // on disk, or already mounted
		return nil
	}
	if stores, err := os.ReadDir(dir); err != nil || len(stores) > 0 { // a mount would hide stores that are in use
		return err
	}
	if err := unix.Mount("drover", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=0700"); err != nil {
		return fmt.Errorf("mounting a tmpfs at %s: %w", dir, err)
	}
	return nil
}
