package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/drover-mesh/drover/agent/internal/custody/sleepstore"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/volumes"
)

// WithSleepers is a target that also takes sleeping pods. It stores such a pod instead of restoring it. The pod counts as having run
// once it is in the store, and can wake when the move has ended.
type WithSleepers struct {
	*Target
	Store sleepstore.Store
}

var _ migrate.Destination = WithSleepers{}

// Check implements [migrate.Destination].
func (tr WithSleepers) Check(ctx context.Context, p migrate.Plan, f migrate.Facts) (migrate.Offer, error) {
	need := f.MemoryBytes
	if p.Pod.Sleep != nil {
		f.MemoryBytes, f.HugeBytes = 0, 0
	}
	offer, err := tr.Target.Check(ctx, p, f)
	if why := node.ReadMemory().Lacks(need); why != "" && p.Pod.Sleep != nil && p.Pod.Sleep.NeedsRoom {
		offer.Refusals = append(offer.Refusals, migrate.Refusal{Node: tr.Node.Name, Reason: why, Cure: "free some memory there"})
	}
	if why := tr.Store.Forbids(p.Pod); why != "" && p.Pod.Sleep != nil {
		offer.Refusals = append(offer.Refusals, migrate.Refusal{Node: tr.Node.Name, Reason: why, Cure: "move it awake: drover pod wake " + p.Pod.Name})
	}
	return offer, err
}

// Prepare implements [migrate.Destination].
func (tr WithSleepers) Prepare(ctx context.Context, p migrate.Plan) error {
	if err := tr.Target.Prepare(ctx, p); err != nil || p.Pod.Sleep == nil {
		return err
	}
	return tr.Store.Draft(p.Pod.UID)
}

// ApplyUpper implements [migrate.Destination].
func (tr WithSleepers) ApplyUpper(ctx context.Context, p migrate.Plan, r io.Reader) error {
	if p.Pod.Sleep == nil {
		return tr.Target.ApplyUpper(ctx, p, r)
	}
	files := tr.FileSync.WithMemory(tr.Store.Data(p.Pod.UID))
	if _, err := files.ApplyWithinLimit(ctx, p.Pod, r); err != nil {
		return err
	}
	return files.Sync(p.Pod)
}

// Restore implements [migrate.Destination].
func (tr WithSleepers) Restore(ctx context.Context, p migrate.Plan) (migrate.Restore, error) {
	if p.Pod.Sleep == nil {
		return tr.Target.Restore(ctx, p)
	}
	return &storing{WithSleepers: tr, plan: p}, nil
}

// storing is the restore of a sleeping pod.
type storing struct {
	WithSleepers
	plan   migrate.Plan
	record sleepstore.Record
}

// Wait makes the checks of a restore, while the move can still be undone.
func (s *storing) Wait(ctx context.Context) (err error) {
	pod, received := s.plan.Pod, filepath.Join(s.Node.MoveDir(s.plan.ID), "images")
	if s.record, err = sleepstore.ReadRecord(filepath.Join(received, sleepstore.RecordFile)); err != nil {
		return err
	}
	if err := s.Store.Verify(ctx, pod.UID, s.record); err != nil {
		return err
	}
	if err := s.Restorer.Admit(ctx, s.plan, s.Store.Images(pod.UID), s.record.History); err != nil {
		return err
	}
	dirs, err := s.Driver.Dirs(pod)
	if err != nil {
		return err
	}
	s.record.NoteDevices(dirs)
	return errors.Join(s.Store.Seal(ctx, pod.UID, &s.record), s.Flows.Load(pod, received), volumes.SyncFS(s.Node.StateDir))
}

func (s *storing) Resume(context.Context) error { return s.Store.Commit(s.plan.Pod.UID, s.record) }

// Cancel implements [migrate.Destination].
func (tr WithSleepers) Cancel(ctx context.Context, p migrate.Plan) error {
	if p.Pod.Sleep != nil && tr.Store.Has(p.Pod.UID) {
		return fmt.Errorf("%w: it sleeps here", migrate.ErrRan)
	}
	return tr.Target.Cancel(ctx, p)
}

// Release implements [migrate.Destination].
func (tr WithSleepers) Release(ctx context.Context, p migrate.Plan) error {
	if p.Pod.Sleep != nil {
		return nil
	}
	return tr.Target.Release(ctx, p)
}
