package memsync

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// Stored writes the memory of a local pod to a page store. It is a [Log] of one generation, without Begin and End.
type Stored struct {
	Log
	dir      string
	store    *store.Store
	pages    *io.PipeWriter
	received chan error
}

// Store creates a page store of at most limit bytes in dir. The caller closes the result, and removes dir.
func (s *Syncer) Store(ctx context.Context, plan migrate.Plan, dir string, limit int64) (*Stored, error) {
	c, err := s.Driver.Layout(plan.Pod.UID)
	if err != nil {
		return nil, err
	}
	m := &Stored{Log: Log{Containers: Containers(c)}, dir: dir, received: make(chan error, 1)}
	if m.store, err = store.Create(dir, limit); err != nil {
		return nil, err
	}
	m.store.Unshared() // the restore makes that from the store
	r, w := io.Pipe()
	m.pages = w
	go func() {
		defer close(m.received)
		err := m.store.Receive(ctx, r)
		_ = r.CloseWithError(err) // never fails
		m.received <- err
	}()
	if m.Sender, err = s.open(ctx, plan, w, nil); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// Seal finishes the store, after Final.
func (m *Stored) Seal() error {
	if err := cmp.Or(m.pages.Close(), <-m.received); err != nil {
		return err
	}
	if err := m.store.Seal(batch.Sum{Entries: m.Sum.Entries, Hi: m.Sum.Digest[0], Lo: m.Sum.Digest[1]}); err != nil {
		return err
	}
	sealed, err := store.Open(m.dir)
	if err != nil {
		return err
	}
	return errors.Join(sealed.Punch(), sealed.Close()) // as a pager does first, which then changes nothing until the pod runs
}

// Close stops tracking the pod's memory.
func (m *Stored) Close() error {
	_ = m.pages.Close() // never fails
	<-m.received        //nolint:errcheck // Seal has reported it
	return errors.Join(m.Log.Close(), m.store.Close())
}
