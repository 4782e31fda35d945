package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// Entries of a server's directory.
const (
	logDir       = "log"
	snapshotsDir = "snapshots" // raft.FileSnapshotStore's
	wipedDir     = "wiped"     // a log that is being deleted
	damagedDir   = "damaged"   // corrupt data, kept until this server votes again
)

// disk is a server's persistent state: log, votes and snapshots.
type disk struct {
	*store
	snapshots *snapshotStore
}

// openDisk opens or creates a server's persistent state. The error wraps errDamaged if any of it was lost.
func openDisk(dir string, logger hclog.Logger) (*disk, error) {
	if _, err := os.Stat(filepath.Join(dir, wipedDir)); err == nil { // the agent crashed during a wipe
		if err := wipe(dir); err != nil {
			return nil, err
		}
	}
	logs := filepath.Join(dir, logDir)
	if err := os.MkdirAll(logs, 0o700); err != nil {
		return nil, err
	}
	store, err := openLog(logs, logger)
	if err != nil {
		if errors.Is(err, wal.ErrCorrupt) || errors.Is(err, fs.ErrNotExist) { // a segment is corrupt or missing
			err = fmt.Errorf("%w: %w", errDamaged, err)
		}
		return nil, fmt.Errorf("opening the log: %w", err)
	}
	snaps, err := openSnapshots(dir, store.meta, logger)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("opening the snapshots: %w", err), store.Close())
	}
	d := &disk{store, snaps}
	if d.unfinished() {
		if err := errors.Join(d.Close(), wipe(dir)); err != nil {
			return nil, err
		}
		return openDisk(dir, logger)
	}
	newest, err := d.snapshots.newest()
	if err == nil {
		err = d.check(newest)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// check reads the whole log, a few thousand entries at most, and compares it with the metadata.
func (s *store) check(newest raft.SnapshotMeta) error {
	known := s.meta.record()
	term, err := s.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		return err
	}
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	switch {
	case last < known.End.Index:
		return fmt.Errorf("%w: it ends with entry %d, and had entry %d", errDamaged, last, known.End.Index)
	case newest.Index < known.Snapshot.Index:
		return fmt.Errorf("%w: there was a snapshot of the first %d entries", errDamaged, known.Snapshot.Index)
	case first > newest.Index+1:
		return fmt.Errorf("%w: it begins with entry %d, and the newest snapshot ends with %d", errDamaged, first, newest.Index)
	case newest.Term > term:
		return fmt.Errorf("%w: a snapshot is of term %d, and the log of term %d", errDamaged, newest.Term, term)
	}
	for i := max(first, 1); i <= last; i++ {
		var l raft.Log
		switch err := s.GetLog(i, &l); {
		case errors.As(err, new(syscall.Errno)): // an I/O error, so a retry may succeed
			return fmt.Errorf("entry %d of the log can't be read: %w", i, err)
		case err != nil:
			return fmt.Errorf("%w: entry %d can't be read: %w", errDamaged, i, err)
		case l.Term > term || i == known.End.Index && l.Term != known.End.Term:
			return fmt.Errorf("%w: entry %d is of term %d", errDamaged, i, l.Term)
		}
	}
	return nil
}

// unfinished reports whether the server crashed during raft.BootstrapCluster: it is in term 1, has no configuration, and has
// never voted.
func (d *disk) unfinished() bool {
	term, err := d.GetUint64([]byte("CurrentTerm"))
	last, lastErr := d.LastIndex()
	list, listErr := d.snapshots.List()
	return err == nil && lastErr == nil && listErr == nil && term == 1 && last == 0 && len(list) == 0 && d.meta.record().End == mark{}
}

// blank reports whether the disk holds no Raft state.
func (d *disk) blank() (bool, error) {
	known, err := raft.HasExistingState(d.store, d.store, d.snapshots)
	if err != nil {
		return false, fmt.Errorf("checking for existing Raft state: %w", err)
	}
	return !known, nil
}

// wipe deletes a server's state, which must not be open. The log and votes go first, atomically.
func wipe(dir string) error {
	logs, wiped := filepath.Join(dir, logDir), filepath.Join(dir, wipedDir)
	err := os.Rename(logs, wiped)
	if os.IsExist(err) {
		err = os.RemoveAll(logs)
	}
	if err != nil && !os.IsNotExist(err) {
		return err
	}
	if err := os.RemoveAll(filepath.Join(dir, snapshotsDir)); err != nil {
		return err
	}
	return os.RemoveAll(wiped)
}

// setAside moves corrupt state to damagedDir, replacing what is there. The log moves last, so that after an interruption the
// corruption is detected again.
func setAside(dir string) error {
	aside := filepath.Join(dir, damagedDir)
	if _, err := os.Lstat(filepath.Join(aside, logDir)); err == nil {
		if err := os.RemoveAll(aside); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(aside, 0o700); err != nil {
		return err
	}
	for _, name := range []string{snapshotsDir, logDir} {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)); err != nil && !os.IsNotExist(err) {
			return err
		}
		if err := syncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// damaged reports whether the server's log was set aside and it has not voted since.
func damaged(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, damagedDir))
	return err == nil
}

// hasState reports whether a directory holds a server's state, or remains of it.
func hasState(dir string) bool {
	for _, name := range []string{logDir, snapshotsDir, wipedDir, damagedDir} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	return false
}
