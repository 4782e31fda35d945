package store

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/durable"
)

// bootID identifies the current boot of the host; see proc_sys_kernel(5).
const bootID = "/proc/sys/kernel/random/boot_id"

// Lend prepares a sealed store for a restore. If an earlier restore used the store, all pages become pending again and other
// files in the directory are removed. In that case the store must not be open or have been punched. If Lend is interrupted, it
// can be called again.
func Lend(dir string) error {
	if err := prepareRestore(dir); err != nil {
		return fmt.Errorf("readying the page store: %w", err)
	}
	return nil
}

func prepareRestore(dir string) error {
	bootPath := filepath.Join(dir, bootFile)
	if _, err := os.Stat(bootPath); err == nil {
		if err := rewind(dir); err != nil {
			return err
		}
	}
	boot, err := os.ReadFile(bootID)
	if err != nil {
		return err
	}
	return durable.Replace(bootPath, boot, 0o600)
}

// OutlivedHost reports whether the host has rebooted since [Lend]. If so, the processes that the store was serving are gone.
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
		case pagesFile, tableFile, presentFile, goneFile, bootFile: // keep bootFile, or an interrupted rewind would not be repeated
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
