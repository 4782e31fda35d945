package store

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Seal verifies the store against sum and finishes it. The stream must have ended. Any process can then open the store, even
// after this one exits. Seal's duration does not depend on the amount of memory, because pages were hashed on arrival and the
// table was written after the last round.
func (s *Store) Seal(sum batch.Sum) error {
	s.mu.Lock()
	ended, failed := s.ended, s.failed
	s.mu.Unlock()
	if !ended {
		return errors.New("sealing the page store: its stream hasn't ended")
	}
	if err := cmp.Or(failed, s.check(sum)); err != nil {
		return fmt.Errorf("sealing the page store: %w", err)
	}
	if err := s.seal(); err != nil {
		return fmt.Errorf("sealing the page store: %w", explain(err, s.dir))
	}
	return nil
}

// seal renames the table files into place. The table comes last, because its presence marks the store as sealed. Nothing is
// synced: the files only have to survive an agent restart, and after a host crash there is no pod to restore from them.
func (s *Store) seal() error {
	if !s.drafted {
		if err := s.draft(); err != nil {
			return err
		}
	}
	s.drafted = false
	names := []string{goneFile, tableFile}
	if s.layout.header.Absent > 0 {
		names = []string{goneFile, presentFile, tableFile}
	}
	for _, name := range names {
		if err := os.Rename(s.path(name+newSuffix), s.path(name)); err != nil {
			return err
		}
	}
	return nil
}

// draft writes the table files under temporary names. It runs after every round although only the last result is used. The pod
// is frozen for the last round, and rewriting files whose memory is already allocated takes a fifth of the time.
func (s *Store) draft() error {
	l := &s.layout
	if err := s.table.layout(l, s.sum.Entries); err != nil {
		return err
	}
	l.header.Slots, l.header.Absent = s.slots.end, s.slots.absentees
	l.header.Checksum = l.checksum()
	if err := os.Truncate(s.file.Name(), int64(l.header.Slots)*pager.PageSize); err != nil { // the last slots may be absent
		return err
	}
	if err := writeGone(s.path(goneFile+newSuffix), l.entries); err != nil {
		return err
	}
	if l.header.Absent > 0 {
		if err := writeBitmap(s.path(presentFile+newSuffix), int(l.header.Slots), s.markPresent); err != nil {
			return err
		}
	}
	err := writeTable(s.path(tableFile+newSuffix), l)
	s.drafted = err == nil
	return err
}

func (s *Store) markPresent(b *bitmap) {
	for slot := range s.slots.end {
		if !s.slots.absent(pager.Slot(slot)) {
			b.set(slot)
		}
	}
}

func writeTable(path string, l *layout) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	for _, part := range l.parts() {
		if _, err := f.Write(part); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return errors.Join(f.Truncate(int64(l.header.size())), f.Close())
}

// writeGone creates the bitmap of pages that are not pending. Initially these are the zero pages, since an unknown page reads
// as zeros anyway.
func writeGone(path string, entries []pager.Slot) error {
	return writeBitmap(path, len(entries), func(b *bitmap) {
		for i, slot := range entries {
			if slot == pager.Zero {
				b.set(uint32(i))
			}
		}
	})
}

// writeBitmap creates a file of n bits and calls fill to set them.
func writeBitmap(path string, n int, fill func(*bitmap)) error {
	if err := createBitmap(path, n); err != nil {
		return err
	}
	b, err := openBitmap(path, n)
	if err != nil {
		return err
	}
	fill(b)
	return b.close()
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }
