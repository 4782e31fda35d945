package store

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/durable"
)

// bootID names the present boot of the host: proc_sys_kernel(5).
const bootID = "/proc/sys/kernel/random/boot_id"

// Lend readies a sealed store for a restore. If another one has had it, it owes all of its pages again, and what else is in its directory is
// removed: nobody may have it open then, and nothing of it may have been punched. Whoever is killed in it leaves a store that can be lent again.
func Lend(dir string) error {
	if err := lend(dir); err != nil {
		return fmt.Errorf("readying the page store: %w", err)
	}
	return nil
}

func lend(dir string) error {
	lent := filepath.Join(dir, bootFile)
	if _, err := os.Stat(lent); err == nil {
		if err := rewind(dir); err != nil {
			return err
		}
	}
	boot, err := os.ReadFile(bootID)
	if err != nil {
		return err
	}
	return durable.Replace(lent, boot, 0o600)
}

// OutlivedHost says whether the host went down since a store was lent. One that is on a disk then owes memory to processes that are gone.
func OutlivedHost(dir string) bool {
	began, err := os.ReadFile(filepath.Join(dir, bootFile))
	now, failed := os.ReadFile(bootID)
	return err == nil && failed == nil && !bytes.Equal(began, now)
}

func rewind(dir string) error {
	s, err := Open(dir)
	if err != nil {
		return err
	}
	defer s.Close()
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		switch f.Name() {
		case pagesFile, tableFile, presentFile, goneFile, bootFile: // without the last, the next restore would take this for done
		default:
			if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
				return err
			}
		}
	}
	gone := filepath.Join(dir, goneFile)
	if err := writeGone(gone+newSuffix, s.table.entries); err != nil {
		return err
	}
	return os.Rename(gone+newSuffix, gone)
}
