package criu

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/checkpoint-restore/go-criu/v8/crit/images/fdinfo"
	"github.com/checkpoint-restore/go-criu/v8/crit/images/mnt"
	remap "github.com/checkpoint-restore/go-criu/v8/crit/images/remap-file-path"
)

// mountsPrefix starts the names of the images that hold a namespace's mounts (criu/image-desc.c).
const mountsPrefix = "mountpoints-"

// remapsPrefix starts the name of the image that lists open files without a name.
const remapsPrefix = "remap-fpath"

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

// reviveMounts handles external mounts of files that were deleted outside the pod, such as a subPath of a ConfigMap that has been
// updated. CRIU would try to create and delete their sources, which the caller provides. So it marks them as ordinary mounts, and
// the open files on them as ordinary files. It is idempotent.
func reviveMounts(images string) error {
	isDeleted := func(m *mnt.MntEntry) bool { return m.GetDeleted() && m.GetExtKey() != "" }
	points, files := map[int32]string{}, map[uint32]bool{}
	err := changeImages(images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		if isDeleted(m) {
			points[int32(m.GetMntId())] = m.GetMountpoint()
		}
		return kept
	})
	if err != nil || len(points) == 0 {
		return err
	}
	err = changeImages(images, filesImage, &fdinfo.FileEntry{}, func(f *fdinfo.FileEntry) edit {
		if point, ok := points[f.GetReg().GetMntId()]; ok && point == f.GetReg().GetName() {
			files[f.GetId()] = true
		}
		return kept
	})
	if err != nil {
		return err
	}
	err = changeImages(images, remapsPrefix, &remap.RemapFilePathEntry{}, func(r *remap.RemapFilePathEntry) edit {
		if files[r.GetOrigId()] {
			return dropped
		}
		return kept
	})
	if err != nil {
		return err
	}
	return changeImages(images, mountsPrefix, &mnt.MntEntry{}, func(m *mnt.MntEntry) edit {
		if !isDeleted(m) {
			return kept
		}
		m.Deleted = nil
		return changed
	})
}
