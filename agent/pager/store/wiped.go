package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"unsafe"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/internal/bounded"
)

// WipeOnFork records pages that must read as zeros in a child (MADV_WIPEONFORK, madvise(2)). Random number generators rely on
// this. The kernel wipes the pages that the parent already has, but the others fault like any missing page. Addresses are those
// in the table. Call it before the pod runs; it applies to every process that has the store open.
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

// wiped returns the extents recorded by WipeOnFork. Their entry numbers stay valid when a process remaps memory.
func (s *Sealed) wiped() ([]extent, error) {
	data, err := bounded.ReadRecord(filepath.Join(s.dir, wipedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return array[extent](data, 0, uint32(len(data)/extentSize)), nil
}

// wipe drops these extents from the view of a new child, before its references are counted.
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
