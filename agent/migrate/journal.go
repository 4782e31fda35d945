package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// Role is a node's end of a move.
type Role string

// The two ends of a move.
const (
	AsSource Role = "source"
	AsTarget Role = "target"
)

// Entry records that a step was about to run.
type Entry struct {
	Step string    `json:"step"`
	At   time.Time `json:"at"` // informational: no decision uses it
}

// Journal is one node's write-ahead log of one move: each step is synced to it before the step runs. An agent that
// finds a journal at startup asks the mesh how the move stands, then finishes or undoes it. The journal is removed when
// the move has no work left. Its methods are safe for concurrent use.
//
// The file is preallocated, with space for all later steps. Recording a step overwrites existing blocks, so it needs
// only a data sync, the cheapest kind, and it succeeds on a full disk.
type Journal struct {
	Role Role
	Plan Plan

	mu      sync.Mutex
	file    *os.File
	sum     uint32  // checksum of the header
	at      int64   // offset of the next record
	entries []Entry // oldest first
}

// MakeJournals creates the directory of a node's journals, and removes half-written files left by a crash. Call it
// before the node starts any move.
func MakeJournals(dir string) error {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating the journal directory: %w", err)
	}
	drafts, err := filepath.Glob(filepath.Join(dir, "*"+durable.Draft))
	if err != nil {
		return err
	}
	for _, draft := range drafts {
		if err := os.Remove(draft); err != nil {
			return fmt.Errorf("cleaning up the journal directory: %w", err)
		}
	}
	return nil
}

// createJournal creates the journal of a move in dir, which must exist. The journal is on disk when it returns.
func createJournal(dir string, role Role, p Plan) (*Journal, error) {
	name := filepath.Join(dir, p.ID+"."+string(role))
	j := &Journal{Role: role, Plan: p}
	_, err := os.Lstat(name)
	if err == nil {
		err = fs.ErrExist
	}
	if errors.Is(err, fs.ErrNotExist) {
		if err = j.create(name); err != nil {
			err = errors.Join(err, removeIfThere(name))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("creating the journal of move %s: %w", p.ID, err)
	}
	return j, nil
}

// create writes the journal, with its entries so far, and replaces any file of that name.
func (j *Journal) create(name string) error {
	content, err := j.encode()
	if err != nil {
		return err
	}
	draft := name + durable.Draft
	if err := os.Remove(draft); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err = durable.Create(draft, content, 0o600)
	if err == nil {
		err = durable.Rename(draft, name)
	}
	if err == nil {
		j.file, err = os.OpenFile(name, os.O_RDWR, 0)
	}
	if err != nil {
		return errors.Join(err, removeIfThere(draft))
	}
	return nil
}

func removeIfThere(name string) error {
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Begin records that a step is about to run, and returns once that is on disk. It does nothing for a step that is
// already recorded. After an error the step must not run, but Begin may be called again.
func (j *Journal) Begin(step string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.begun(step) {
		return nil
	}
	steps, at := append([]string{step}, recordedWith(j.Role, step)...), time.Now()
	block, err := j.record(len(j.entries), steps, at)
	if err == nil {
		_, err = j.file.WriteAt(block, j.at)
	}
	if err == nil {
		err = syncData(j.file)
	}
	if err != nil {
		return fmt.Errorf("writing the journal of move %s: %w", j.Plan.ID, err)
	}
	j.at += blockSize
	for _, s := range steps {
		j.entries = append(j.entries, Entry{s, at})
	}
	return nil
}

// recordedWith returns the steps that are recorded together with a step, so that the frozen pod doesn't wait for the
// disk. That is safe because a source recovers in the same way from every step between the freeze and the end.
func recordedWith(role Role, step string) []string {
	if role == AsSource && step == "freeze" {
		return []string{"final", "restore", "activate", "release"}
	}
	return nil
}

// syncData waits until the written data is on disk.
func syncData(f *os.File) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		for {
			if failed = syscall.Fdatasync(int(fd)); !errors.Is(failed, syscall.EINTR) {
				return
			}
		}
	})
	return errors.Join(err, os.NewSyscallError("fdatasync", failed))
}

// Begun reports whether step was recorded.
func (j *Journal) Begun(step string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.begun(step)
}

func (j *Journal) begun(step string) bool {
	return slices.ContainsFunc(j.entries, func(e Entry) bool { return e.Step == step })
}

// Entries returns the recorded steps, oldest first. The caller owns the slice.
func (j *Journal) Entries() []Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.entries)
}

// steps returns the recorded steps in the form that the machines take.
func (j *Journal) steps() []decide.Step {
	var all []decide.Step
	for _, e := range j.Entries() {
		all = append(all, decide.Step(e.Step))
	}
	return all
}

// Remove deletes the journal. It may reappear after a power loss; recovery then finds that its move is over.
func (j *Journal) Remove() error {
	err := removeIfThere(j.file.Name())
	_ = j.file.Close() // its content is no longer needed
	return err
}

// openJournals reads the journals that an earlier agent left in dir for one role. The error names those that can't be
// read; the others are still returned.
func openJournals(dir string, role Role) ([]*Journal, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the journals: %w", err)
	}
	var all []*Journal
	var errs []error
	for _, f := range files {
		if filepath.Ext(f.Name()) != "."+string(role) {
			continue
		}
		j, err := openJournal(filepath.Join(dir, f.Name()))
		if err != nil {
			errs = append(errs, fmt.Errorf("reading journal %s: %w", filepath.Join(dir, f.Name()), err))
		} else if j != nil {
			all = append(all, j)
		}
	}
	return all, errors.Join(errs...)
}

// openJournal reads a journal. If its move had not started, openJournal removes the file and returns nil.
func openJournal(name string) (*Journal, error) {
	content, err := bounded.ReadFile(name, maxJournalSize)
	if err != nil {
		return nil, err
	}
	j := &Journal{}
	if isLines(content) {
		whole, err := j.decodeLines(content)
		if err != nil {
			return nil, err
		}
		if !whole {
			return nil, os.Remove(name)
		}
		return j, j.create(name)
	}
	if err := j.decode(content); err != nil {
		return nil, err
	}
	j.file, err = os.OpenFile(name, os.O_RDWR, 0)
	return j, err
}
