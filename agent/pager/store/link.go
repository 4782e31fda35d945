package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Link creates the store dir, which reads the pages of the sealed store from. Removing dir leaves from as it is, but a pager that has
// begun frees the pages that it has delivered.
func Link(dir, from string) error {
	s, err := Open(from)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("making a page store: %w", err)
	}
	link := func(name string) error { return os.Symlink(filepath.Join(from, name), filepath.Join(dir, name)) }
	return errors.Join(writeGone(filepath.Join(dir, goneFile), s.table.entries), link(pagesFile), link(tableFile))
}
