package criu

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/mnt"
)

// mountsPrefix starts the names of the images that hold a namespace's mounts (criu/image-desc.c).
const mountsPrefix = "mountpoints-"

// dropMounts removes from the images the mounts over /proc files that this kernel doesn't have. Which paths get masked
// depends on the kernel's build: Ubuntu's kernels have /proc/latency_stats, and Debian's don't. It is idempotent.
func dropMounts(images string) error {
	return changeImages(images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		point := filepath.Clean("/" + m.GetMountpoint())
		if _, err := os.Lstat(point); strings.HasPrefix(point, "/proc/") && errors.Is(err, os.ErrNotExist) {
			return dropped
		}
		return kept
	})
}
