package filesync

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/volumes"
)

// An image accepts writes although the disk under it is full, and fails to write them later. So the disk's free space counts only
// after a sync, or less what the image may still write.

// checkImages syncs the directories that are on images, and fails if the disk under one is almost full.
func checkImages(dirs map[string]string) error {
	return eachImage(dirs, func(dir string) error {
		if err := volumes.SyncFS(dir); err != nil {
			return err
		}
		return checkRoom(dir, 0)
	})
}

// inFlight is more than the queue of a loop device holds. The image no longer counts that as unwritten.
const inFlight = 256 << 20

// checkImagesUnsynced is checkImages for a pause, which must not wait for the disk. written is how many bytes have arrived in it.
func checkImagesUnsynced(dirs map[string]string, written int64) error {
	return eachImage(dirs, func(dir string) error {
		unwritten, err := inodes.Unwritten(dir)
		if err != nil {
			return err
		}
		return checkRoom(dir, unwritten+min(written, inFlight)+disk.ImageJournal)
	})
}

// checkRoom fails unless the disk under an image can take that many more bytes.
func checkRoom(dir string, bytes int64) error {
	under, err := disk.Of(dir)
	if err != nil {
		return err
	}
	free, err := disk.Free(under.Dir)
	if need := bytes + disk.Reserve; err == nil && free < need {
		return fmt.Errorf("disk is almost full: %d MiB are left for %s, and %d MiB must stay free", free>>20, dir, need>>20)
	}
	return err
}

// syncImages writes out the directories that are on images.
func syncImages(dirs map[string]string) error { return eachImage(dirs, volumes.SyncFS) }

// ampleSpace is far more than a generation leaves unwritten on an image. With that much free, it need not end with a sync.
const ampleSpace = 1 << 30

func anyImageShortOfSpace(dirs map[string]string) bool {
	return eachImage(dirs, func(dir string) error { return disk.CheckImageRoom(dir, ampleSpace) }) != nil
}

// eachImage calls do for the directories that are on images, until it fails.
func eachImage(dirs map[string]string, do func(dir string) error) error {
	for _, dir := range dirs {
		if !inodes.OnImage(dir) {
			continue
		}
		if err := do(dir); err != nil {
			return err
		}
	}
	return nil
}
