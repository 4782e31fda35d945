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

// Seal completes a store whose stream has ended, if it adds up to sum: from now on it can be opened, by any process, and whatever
// becomes of this one. Every content was hashed when it arrived, and the table was written when the last round had ended: so this
// takes no longer the more memory there is.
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

// seal gives the files of the table their names, the table itself last: there is a sealed store when there is a table. Nothing
// is synced: it has to outlive the agent, which a written file does. After the loss of the host there would be no pod to be
// restored from it.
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

// draft writes the files of the table under other names. It is done after each round, though only the last one's are needed: then the
// pod stands still, and to write files again that have their memory already takes a fifth of the time.
func (s *Store) draft() error {
	l := &s.layout
	if err := s.table.layout(l, s.sum.Entries); err != nil {
		return err
	}
	l.header.Slots, l.header.Absent = s.slots.end, s.slots.absentees
	l.header.Checksum = l.checksum()
	if err := os.Truncate(s.file.Name(), int64(l.header.Slots)*pager.PageSize); err != nil { // absent slots may be at its end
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

// writeGone makes the file of what isn't owed: at first pages of zeros, which is what a page is of which nothing is known.
func writeGone(path string, entries []pager.Slot) error {
	return writeBitmap(path, len(entries), func(b *bitmap) {
		for i, slot := range entries {
			if slot == pager.Zero {
				b.set(uint32(i))
			}
		}
	})
}

// writeBitmap makes a file of n bits, of which those are 1 that fill sets.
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
