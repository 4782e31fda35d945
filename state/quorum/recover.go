package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// A Remnant is one server's stored state, as input to a recovery.
type Remnant struct {
	View state.View
	// Servers are the voters of the last configuration, sorted.
	Servers []string
	// Term is the Raft term. Entry and LastTerm are the index and term of the last log entry. Among several servers, the one with
	// the highest LastTerm, and then Entry, is the most up to date.
	Term, LastTerm, Entry uint64
	// Newest is when the leader appended that entry, or zero if that is unknown.
	Newest time.Time
	// Era is how many times the mesh was recovered.
	Era uint64
}

// recoveryTermJump is added to the Raft term in a recovery. The lost servers can't have reached that term, because each election
// takes more than a second.
const recoveryTermJump = 1 << 20

// ErrNoLog means that a directory holds no Raft log.
var ErrNoLog = errors.New("there is no log of a mesh")

// Inspect reads a server's directory. It changes nothing, except to finish repairs after a crash. The agent must be stopped.
func Inspect(dir string, log *slog.Logger) (Remnant, error) {
	d, err := openRemnant(dir, log)
	if err != nil {
		return Remnant{}, fmt.Errorf("reading the log in %s: %w", dir, err)
	}
	r, err := d.remnant()
	return r, errors.Join(err, d.Close())
}

// Recover makes node, the owner of the directory, the mesh's only voter. All entries of its log count, committed or not. Use it
// when the majority is lost for good. Other servers then rejoin with empty logs. The agent must be stopped. If Recover is
// interrupted, the agent doesn't start until it has been repeated.
func Recover(dir, node string, log *slog.Logger) (Remnant, error) {
	d, err := openRemnant(dir, log)
	if err != nil {
		return Remnant{}, fmt.Errorf("reading the log in %s: %w", dir, err)
	}
	r, err := d.remnant()
	if err == nil {
		err = d.beginGeneration(node, &r, newLogger(log))
	}
	if err := errors.Join(err, d.Close()); err != nil {
		return Remnant{}, fmt.Errorf("recovering the mesh from %s: %w", dir, err)
	}
	return r, nil
}

func openRemnant(dir string, log *slog.Logger) (*disk, error) {
	if _, err := os.Stat(filepath.Join(dir, logDir)); errors.Is(err, os.ErrNotExist) {
		return nil, ErrNoLog
	}
	d, err := openDisk(dir, newLogger(log))
	if err != nil {
		return nil, err
	}
	blank, err := d.blank()
	if err == nil && blank {
		err = ErrNoLog
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// remnant replays the snapshot and the log.
func (d *disk) remnant() (r Remnant, err error) {
	m := newMachine(&viewCache{})
	defer func() {
		if what := recover(); what != nil { // machine.Apply panics, since raft.FSM can't return errors
			err = fmt.Errorf("%v", what)
		}
	}()
	newest, err := d.snapshots.newest()
	if err != nil {
		return r, err
	}
	if newest.ID != "" {
		_, content, err := d.snapshots.Open(newest.ID)
		if err != nil {
			return r, err
		}
		if err := m.Restore(content); err != nil {
			return r, fmt.Errorf("reading snapshot %s: %w", newest.ID, err)
		}
		r.servers(newest.Configuration)
	}
	if r.Term, err = d.GetUint64([]byte("CurrentTerm")); err != nil {
		return r, err
	}
	if r.Era, err = d.GetUint64([]byte(generationKey)); err != nil {
		return r, err
	}
	last, err := d.LastIndex()
	if err != nil {
		return r, err
	}
	r.Entry, r.LastTerm = newest.Index, newest.Term
	for i := newest.Index + 1; i <= last; i++ {
		var l raft.Log
		if err := d.GetLog(i, &l); err != nil {
			return r, fmt.Errorf("reading entry %d: %w", i, err)
		}
		switch l.Type {
		case raft.LogCommand:
			m.Apply(&l)
		case raft.LogConfiguration:
			r.servers(raft.DecodeConfiguration(l.Data))
		}
		r.Entry, r.LastTerm, r.Newest = l.Index, l.Term, l.AppendedAt
	}
	r.View = m.view()
	return r, nil
}

func (r *Remnant) servers(c raft.Configuration) {
	r.Servers = []string{}
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			r.Servers = append(r.Servers, string(s.ID))
		}
	}
	slices.Sort(r.Servers)
}

// beginGeneration starts a recovery generation with node as the only voter.
func (d *disk) beginGeneration(node string, r *Remnant, log *logger) error {
	r.Era, r.Term = r.Era+1, r.Term+recoveryTermJump
	number := func(n uint64) []byte { return binary.LittleEndian.AppendUint64(nil, n) } // wal.WAL's encoding
	err := d.meta.change(func(k *record) {
		k.Stable[generationKey], k.Stable["CurrentTerm"], k.Stable[recoveringKey] = number(r.Era), number(r.Term), []byte{1}
	})
	if err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(node))
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(node), Address: raft.ServerAddress(node), Suffrage: raft.Voter}}}
	if err := raft.RecoverCluster(wan().raft(node, log), newMachine(&viewCache{}), d.store, d.store, d.snapshots, transport, only); err != nil {
		return err
	}
	r.Servers = []string{node}
	return d.meta.change(func(k *record) { delete(k.Stable, recoveringKey) })
}

// recovering returns an error if Recover was interrupted.
func (d *disk) recovering() error {
	if mark, err := d.Get([]byte(recoveringKey)); err != nil || len(mark) == 0 {
		return err
	}
	return errors.New("the recovery of the mesh was interrupted: do it again (drover mesh recover)")
}
