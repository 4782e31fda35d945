package restore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/driver"
)

// ReadHistory returns the history in a directory of images.
func ReadHistory(images string) (history driver.History, err error) {
	if err := readJSON(filepath.Join(images, driver.HistoryImage), &history); err != nil {
		return history, fmt.Errorf("reading the container history: %w", err)
	}
	return history, nil
}

// LinkImages symlinks each entry of from into to. Each container's images are linked as a directory. Links to single files
// would not work, because CRIU opens them after it has switched to the container's root.
func LinkImages(from, to string) error {
	all, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range all {
		at := filepath.Join(to, e.Name())
		if err := errors.Join(os.RemoveAll(at), os.Symlink(filepath.Join(from, e.Name()), at)); err != nil {
			return err
		}
	}
	return nil
}
