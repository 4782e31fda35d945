package quorum

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/drover-mesh/drover/state"
)

// Generation returns the latest recovery generation that this node knows.
func (q *Quorum) Generation() uint64 { return q.generation.Load() }

// Seed is [Recover] for a mesh that has lost all its logs. It fills an empty directory with the state v and makes node the only
// voter, in the generation that follows previous. If it fails, remove the directory.
func Seed(dir, node string, v state.View, previous uint64, log *slog.Logger) error {
	d, err := openDisk(dir, newLogger(log))
	if err == nil {
		err = errors.Join(d.seed(node, v, previous, newLogger(log)), d.Close())
	}
	if err != nil {
		return fmt.Errorf("writing a new log in %s: %w", dir, err)
	}
	return nil
}

func (d *disk) seed(node string, v state.View, previous uint64, log *logger) error {
	if blank, err := d.blank(); err != nil {
		return err
	} else if !blank {
		return errors.New("it already has one")
	}
	const index = 2 // a log that ends at 1 is taken for that of a new mesh
	term := max(v.Reign().Term, 1)
	_, transport := raft.NewInmemTransport(raft.ServerAddress(node))
	sink, err := d.snapshots.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{}, 1, transport)
	if err != nil {
		return err
	}
	if err := (snapshot{v}).Persist(sink); err != nil {
		return err
	}
	return d.beginGeneration(node, &Remnant{Era: previous, Term: term}, log)
}
