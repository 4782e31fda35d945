package criu

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	core "github.com/checkpoint-restore/go-criu/v8/crit/images/criu-core"
	host "github.com/checkpoint-restore/go-criu/v8/crit/images/inventory"
	"github.com/checkpoint-restore/go-criu/v8/crit/images/pstree"
	"github.com/checkpoint-restore/go-criu/v8/crit/images/seccomp"
	"golang.org/x/sys/unix"
)

// threadPrefix starts the names of the images that hold each thread's state (criu/image-desc.c).
const threadPrefix = "core-"

// Confinement is what limited a thread when it was dumped.
type Confinement struct {
	AppArmor, SELinux string // its label, or ""
	Capabilities      uint64 // those that it has or can gain, as in /proc/PID/status
	Seccomp           bool
	NoNewPrivileges   bool
}

func confinementOf(thread *core.ThreadCoreEntry, module host.Lsmtype) Confinement {
	creds := thread.GetCreds()
	c := Confinement{Seccomp: thread.GetSeccompMode() != core.SeccompMode_disabled, NoNewPrivileges: creds.GetNoNewPrivs() != 0}
	for _, set := range [][]uint32{creds.GetCapBnd(), creds.GetCapPrm(), creds.GetCapEff(), creds.GetCapInh(), creds.GetCapAmb()} {
		for i, word := range set {
			c.Capabilities |= uint64(word) << (32 * i)
		}
	}
	if module == host.Lsmtype_SELINUX {
		c.SELinux = creds.GetLsmProfile()
	} else {
		c.AppArmor = creds.GetLsmProfile()
	}
	return c
}

// setProfiles writes the AppArmor label that confine returns into each thread's image. CRIU's option --lsm-profile can't replace
// that: it skips threads without a label (rst_prep_creds_args in criu/cr-restore.c). It is idempotent.
func setProfiles(images string, confine func(Confinement) (string, error)) error {
	module := host.Lsmtype_NO_LSM
	err := changeImage(filepath.Join(images, inventory), &host.InventoryEntry{}, func(i *host.InventoryEntry) edit {
		module = i.GetLsmtype()
		return kept
	})
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, errPagemap) {
		return nil // CRIU will report it
	}
	if err != nil {
		return err
	}
	filtered, err := filteredByLeader(images)
	if err != nil {
		return err
	}
	files, err := os.ReadDir(images)
	labelled := false
	for _, f := range files {
		if err == nil && strings.HasPrefix(f.Name(), threadPrefix) {
			err = setProfile(filepath.Join(images, f.Name()), func(thread *core.ThreadCoreEntry) (label string, err error) {
				if c := confinementOf(thread, module); confine != nil {
					c.Seccomp = c.Seccomp || filtered[f.Name()]
					label, err = confine(c)
				}
				labelled = labelled || label != ""
				return label, err
			})
		}
	}
	if err != nil || !labelled || module == host.Lsmtype_APPARMOR {
		return err
	}
	return changeImage(filepath.Join(images, inventory), &host.InventoryEntry{}, func(i *host.InventoryEntry) edit {
		i.Lsmtype = host.Lsmtype_APPARMOR.Enum()
		return changed
	})
}

func setProfile(image string, labelOf func(*core.ThreadCoreEntry) (string, error)) (refusal error) {
	err := changeImage(image, &core.CoreEntry{}, func(thread *core.CoreEntry) edit {
		creds, label := thread.GetThreadCore().GetCreds(), ""
		if creds == nil { // a zombie
			return kept
		}
		if label, refusal = labelOf(thread.GetThreadCore()); refusal != nil || label == creds.GetLsmProfile() {
			return kept
		}
		if creds.LsmProfile = nil; label != "" {
			creds.LsmProfile = &label
		}
		return changed
	})
	return errors.Join(err, refusal)
}

// filteredByLeader returns the names of the images of threads that get the seccomp filter of their process. Their own images have
// none (try_use_tsync in criu/seccomp.c).
func filteredByLeader(images string) (map[string]bool, error) {
	var filters seccomp.SeccompEntry
	err := changeImage(filepath.Join(images, "seccomp.img"), &filters, func(*seccomp.SeccompEntry) edit { return kept })
	if errors.Is(err, os.ErrNotExist) || err == nil && len(filters.GetSeccompFilters()) == 0 {
		return nil, nil
	}
	name := func(id uint32) string { return fmt.Sprintf("%s%d.img", threadPrefix, id) }
	threads, errs := map[string]bool{}, []error{err}
	err = changeImage(filepath.Join(images, "pstree.img"), &pstree.PstreeEntry{}, func(process *pstree.PstreeEntry) edit {
		if len(process.GetThreads()) < 2 {
			return kept
		}
		errs = append(errs, changeImage(filepath.Join(images, name(process.GetPid())), &core.CoreEntry{}, func(leader *core.CoreEntry) edit {
			all, at := filters.GetSeccompFilters(), int(leader.GetThreadCore().GetSeccompFilter())
			shares := leader.GetThreadCore().GetSeccompMode() == core.SeccompMode_filter && at < len(all) && all[at].GetFlags()&unix.SECCOMP_FILTER_FLAG_TSYNC != 0
			for _, id := range process.GetThreads() {
				threads[name(id)] = shares
			}
			return kept
		}))
		return kept
	})
	return threads, errors.Join(append(errs, err)...)
}

// Confine does to a container's images what a restore with that [RestoreOptions.Confine] does first.
func Confine(images string, confine func(Confinement) (label string, err error)) error {
	return setProfiles(images, confine)
}
