package store

import (
	"fmt"
	"os"
	"path/filepath"
)

// Rewind makes a sealed store owe all of its pages again, for another restore, and removes what else is in its directory. Nobody may
// have it open, and nothing of it may have been punched.
func Rewind(dir string) error {
	if err := rewind(dir); err != nil {
		return fmt.Errorf("readying the page store: %w", err)
	}
	return nil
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
		case pagesFile, tableFile, presentFile, goneFile:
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
