package criu

import (
	"fmt"
	"os"
	"path/filepath"

	ipcshm "github.com/checkpoint-restore/go-criu/v8/crit/images/ipc-shm"
	ipcvar "github.com/checkpoint-restore/go-criu/v8/crit/images/ipc-var"
)

// emptyImage is the size in bytes of an image without entries: two magic numbers (criu/include/magic.h).
const emptyImage = 8

// dropIPC removes the System V objects from a dump. The images of each container hold all objects of the pod's
// namespace, but only one container may restore them: CRIU fails if an object already exists.
func dropIPC(images string) error {
	for _, kind := range []string{"shm", "msg", "sem"} { // criu/ipc_ns.c
		all, err := filepath.Glob(filepath.Join(images, "ipcns-"+kind+"-*.img"))
		if err != nil {
			return err
		}
		for _, path := range all {
			if err := os.Truncate(path, emptyImage); err != nil {
				return fmt.Errorf("leaving System V objects to another container: %w", err)
			}
		}
	}
	return nil
}

// clearShmRmidForced makes a restore leave kernel.shm_rmid_forced off. Otherwise each segment would be destroyed once
// CRIU has filled it. The caller sets it again after the restore.
func clearShmRmidForced(images string) error {
	return changeImages(images, "ipcns-var-", &ipcvar.IpcVarEntry{}, func(v *ipcvar.IpcVarEntry) edit {
		if v.GetShmRmidForced() == 0 {
			return kept
		}
		v.ShmRmidForced = new(uint32(0))
		return changed
	})
}

// RemovedSegments returns the IDs of the System V segments in a dump that were marked for removal at their last detach.
// A restore loses that mark.
func RemovedSegments(images string) (ids []int, err error) {
	const destroy = 0o1000 // SHM_DEST of sys/shm.h
	err = changeImages(images, "ipcns-shm-", &ipcshm.IpcShmEntry{}, func(s *ipcshm.IpcShmEntry) edit {
		if s.GetDesc().GetMode()&destroy != 0 {
			ids = append(ids, int(s.GetDesc().GetId()))
		}
		return kept
	})
	if err != nil {
		return nil, fmt.Errorf("reading the System V segments: %w", err)
	}
	return ids, nil
}
