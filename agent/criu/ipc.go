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

// dropIPC takes the System V objects out of a dump. Each container of a pod has all of the namespace's in its images, and only
// one may bring them back: CRIU fails for an object that is there already.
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

// keepDetached has a restore leave kernel.shm_rmid_forced off, or each segment would end when CRIU has filled it. Who restores sets it afterwards.
func keepDetached(images string) error {
	return changeImages(images, "ipcns-var-", &ipcvar.IpcVarEntry{}, func(v *ipcvar.IpcVarEntry) fate {
		if v.GetShmRmidForced() == 0 {
			return kept
		}
		v.ShmRmidForced = new(uint32(0))
		return changed
	})
}

// RemovedSegments returns the ids of the System V segments of a dump that were to end with their last detach. A restore forgets that.
func RemovedSegments(images string) (ids []int, err error) {
	const destroy = 0o1000 // SHM_DEST of sys/shm.h
	err = changeImages(images, "ipcns-shm-", &ipcshm.IpcShmEntry{}, func(s *ipcshm.IpcShmEntry) fate {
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
