package criu

import (
	"errors"
	"os"
	"path/filepath"

	core "github.com/checkpoint-restore/go-criu/v8/crit/images/criu-core"
	host "github.com/checkpoint-restore/go-criu/v8/crit/images/inventory"
)

// threadPrefix starts the names of the images that hold each thread's state (criu/image-desc.c).
const threadPrefix = "core-"

// dropProfiles removes the AppArmor and SELinux labels of processes from the images. Pods have no profile of their own,
// but inherit the runtime's. On Debian 13 and Ubuntu 24.04 that is "runc", which confines nothing and which other hosts
// don't know. The restored processes get this host's profile. It is idempotent.
func dropProfiles(images string) error {
	module := host.Lsmtype_NO_LSM
	err := changeImage(filepath.Join(images, inventory), &host.InventoryEntry{}, func(i *host.InventoryEntry) edit {
		module = i.GetLsmtype()
		return kept
	})
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, errPagemap) {
		return nil // CRIU will report it
	}
	if err != nil || module == host.Lsmtype_NO_LSM {
		return err
	}
	return changeImages(images, threadPrefix, &core.CoreEntry{}, func(thread *core.CoreEntry) edit {
		creds := thread.GetThreadCore().GetCreds()
		if creds.GetLsmProfile() == "" {
			return kept
		}
		creds.LsmProfile = nil
		return changed
	})
}
