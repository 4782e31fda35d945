package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"unsafe"

	"github.com/drover-mesh/drover/agent/pager"
)

// WipeOnFork notes pages that are zeros in a child, whatever its parent has there (MADV_WIPEONFORK, madvise(2)): generators of random numbers
// rely on that. The kernel wipes what the parent has got, but asks for the rest as for any other page. The addresses are those of the table. It is
// called before the pod runs, and holds for all who have the store open.
func (s *Sealed) WipeOnFork(runs []pager.Run) error {
	var wiped []extent
	for _, r := range runs {
		i, known := s.search(r.Space)
		if !known {
			continue
		}
		for _, e := range s.table.extentsOf(s.table.spaces[i]) {
			if e = e.cut(r.Start, r.End()); e.Pages > 0 {
				wiped = append(wiped, e)
			}
		}
	}
	if len(wiped) == 0 {
		return nil
	}
	data := unsafe.Slice((*byte)(unsafe.Pointer(&wiped[0])), len(wiped)*extentSize)
	if err := os.WriteFile(filepath.Join(s.dir, wipedFile), data, 0o600); err != nil {
		return fmt.Errorf("noting which pages children don't inherit: %w", explain(err, s.dir))
	}
	return nil
}

// wiped are the extents that WipeOnFork has noted. Their entries stay the same wherever a process moves its mappings.
func (s *Sealed) wiped() ([]extent, error) {
	data, err := os.ReadFile(filepath.Join(s.dir, wipedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return array[extent](data, 0, uint32(len(data)/extentSize)), nil
}

// wipe has the view of a new child, of which nothing is counted yet, owe none of these extents.
func (v *View) wipe(wiped []extent) {
	rec := v.record()
	for _, e := range wiped {
		for entry := max(e.First, rec.FirstEntry); entry < min(e.First+e.Pages, rec.FirstEntry+rec.Entries); entry++ {
			if v.own.set(entry - rec.FirstEntry) {
				v.left.Add(-1)
			}
		}
	}
}
