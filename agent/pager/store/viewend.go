package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/drover-mesh/drover/agent/pager"
)

// Space returns the table's space that the view's pages come from. For a forked process it is that of the restored ancestor.
func (v *View) Space() pager.Space {
	if v.id < 0 {
		return pager.Space{}
	}
	return v.store.table.name(v.record())
}

// Forked returns the views that Fork created and that have not ended.
func (s *Sealed) Forked() []*View {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all []*View
	for id, v := range s.views {
		if id >= len(s.table.spaces) {
			all = append(all, v)
		}
	}
	return all
}

// End drops all pages of a process that has exited or needs no more pages. A forked view is deleted and must not be used again.
func (v *View) End() error {
	if v.id < 0 {
		return nil
	}
	v.DropAll()
	s := v.store
	if v.id < len(s.table.spaces) {
		return nil
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	err := os.Remove(filepath.Join(s.dir, viewPrefix+strconv.Itoa(v.id)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("ending a view: %w", err)
	}
	delete(s.views, v.id)
	return v.close()
}
