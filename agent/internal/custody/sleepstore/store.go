// Package sleepstore keeps the memory of sleeping pods on disk, and makes sure that none resumes from it twice.
//
// Each pod has a directory:
//
//	asleep.json  its [Record]. The pod sleeps exactly while this file exists
//	waking.json  the same file, from before the pod may run until its wake is complete
//	data/        CRIU's images, the page store, tracked connections and the packets that wait
//	work/        the copy of the images that a wake edits
//
// Without either file the data is unfinished or used, and is only ever removed.
package sleepstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// RecordFile is the name of a record, also when it is sent to another node.
const RecordFile = "asleep.json"

const (
	wakingFile    = "waking.json"
	version       = 1
	maxRecordSize = 64 << 20
)

// Record describes a sleeping pod.
type Record struct {
	Version     int                  `json:"version"`
	Since       time.Time            `json:"since"`
	Paged       bool                 `json:"paged,omitempty"` // the memory is in a page store, not in CRIU's images
	Facts       migrate.Facts        `json:"facts"`           // what the processes need of a host
	History     driver.History       `json:"history"`
	Connections []sockets.Connection `json:"connections,omitempty"`
	// Devices has the device numbers of the volumes in which a program relies on them, by [driver.Dir.Name].
	Devices map[string]uint64 `json:"devices,omitempty"`
	Bytes   int64             `json:"bytes"`
	Digest  string            `json:"digest"`
}

// State is what a pod's directory holds.
type State int

// The states.
const (
	Absent State = iota
	Leftover
	Asleep
	Waking
)

// Store is the sleeping pods of a node. Whoever changes a pod's entry holds the pod's lock.
type Store struct {
	Node      *node.Node
	NoSecrets bool // the node's configuration keeps Secrets off its disk
}

func (s Store) path(uid string, elem ...string) string {
	return filepath.Join(s.Node.StatePath(node.SleepDir, uid), filepath.Join(elem...))
}

// Data returns the directory that moves with the pod.
func (s Store) Data(uid string) string { return s.path(uid, "data") }

// Images returns the directory of CRIU's images.
func (s Store) Images(uid string) string { return s.path(uid, "data", "images") }

// Pages returns the directory of the page store.
func (s Store) Pages(uid string) string { return s.path(uid, "data", "pages") }

// RecordPath returns the record of a pod that is Asleep.
func (s Store) RecordPath(uid string) string { return s.path(uid, RecordFile) }

// State returns a pod's state. One that can't be read counts as Asleep, so that nothing starts the pod afresh.
func (s Store) State(uid string) State {
	names, err := os.ReadDir(s.path(uid)) // one listing, because a rename may happen between two lookups
	if errors.Is(err, fs.ErrNotExist) {
		return Absent
	}
	for _, name := range names {
		switch name.Name() {
		case RecordFile:
			return Asleep
		case wakingFile:
			return Waking
		}
	}
	if err != nil {
		return Asleep
	}
	return Leftover
}

// Has reports whether a pod is Asleep or Waking. Its containers must not be started then.
func (s Store) Has(uid string) bool { return s.State(uid) >= Asleep }

// Draft gives a pod an empty data directory, in place of all that it had.
func (s Store) Draft(uid string) error {
	if err := s.Remove(uid); err != nil {
		return err
	}
	return durable.MkdirAll(s.Data(uid), 0o700)
}

// Commit makes a pod Asleep. Its data and its files must be on disk.
func (s Store) Commit(uid string, r Record) error {
	r.Version = version
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return durable.WriteFile(s.RecordPath(uid), text, 0o600)
}

// Record returns the record of a pod that is Asleep or Waking.
func (s Store) Record(uid string) (Record, error) {
	r, err := ReadRecord(s.RecordPath(uid))
	if errors.Is(err, fs.ErrNotExist) {
		return ReadRecord(s.path(uid, wakingFile))
	}
	return r, err
}

// ReadRecord reads a record from a file.
func ReadRecord(path string) (r Record, err error) {
	text, err := bounded.ReadFile(path, maxRecordSize)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("reading %s: %w", path, err)
	}
	if r.Version != version {
		return r, fmt.Errorf("%s has version %d, and this drover reads version %d", path, r.Version, version)
	}
	return r, nil
}

// BeginWake makes a verified pod Waking. It must have returned before the pod runs.
func (s Store) BeginWake(uid string) error {
	return durable.Rename(s.RecordPath(uid), s.path(uid, wakingFile))
}

// UndoWake makes a pod Asleep again. The caller must know that it has not run.
func (s Store) UndoWake(uid string) error {
	if s.State(uid) != Waking {
		return nil
	}
	return durable.Rename(s.path(uid, wakingFile), s.RecordPath(uid))
}

// Spend makes a pod's data a Leftover, which its pager can still read.
func (s Store) Spend(uid string) error {
	if !s.Has(uid) {
		return nil
	}
	return errors.Join(os.RemoveAll(s.RecordPath(uid)), os.RemoveAll(s.path(uid, wakingFile)), durable.SyncDir(s.path(uid)))
}

// Remove deletes all that is kept of a pod. It is idempotent.
func (s Store) Remove(uid string) error {
	if err := s.Spend(uid); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(s.path(uid)), os.RemoveAll(s.verifiedFile(uid)))
}

// DropInterrupted removes the pods that were Waking when the host went down, and returns their UIDs. They may have run.
func (s Store) DropInterrupted() (uids []string, err error) {
	all, err := os.ReadDir(s.Node.StatePath(node.SleepDir))
	for _, dir := range all {
		uid := dir.Name()
		if s.State(uid) != Waking {
			continue
		}
		if _, untraced := os.Stat(s.Node.MoveDir(node.WakeID(uid))); untraced != nil || !s.sameBoot(uid) {
			uids, err = append(uids, uid), errors.Join(err, s.Remove(uid))
		}
	}
	return uids, err
}
