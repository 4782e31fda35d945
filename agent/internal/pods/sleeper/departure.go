package sleeper

import (
	"context"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/state"
)

// A Departure lets a pod wake while it moves asleep, up to the freeze. The move holds the pod's lock.
type Departure struct {
	m      *Manager
	e      *entry
	uid    string
	frozen bool // guarded by Manager.mu, like woken
	woken  bool
	ended  chan struct{}
	waking chan struct{}
}

// Depart makes the mesh's record of a locked pod agree with this node's. For a sleeping pod it returns a Departure, which calls
// cancel if the pod wakes.
func (m *Manager) Depart(ctx context.Context, p state.Pod, cancel context.CancelCauseFunc) (*Departure, error) {
	e := m.entryOf(p)
	err := m.recover(ctx, e, p)
	if now, ours := m.Owner.Owns(p); ours && err == nil {
		err = m.report(ctx, now)
	}
	if err != nil || !m.Store.Has(p.UID) {
		return nil, err
	}
	d := &Departure{m: m, e: e, uid: p.UID, ended: make(chan struct{}), waking: make(chan struct{})}
	wanted, interrupt := context.WithCancelCause(context.WithoutCancel(ctx))
	m.with(func() {
		if !e.needsRoom.IsZero() || e.failures > 0 { // it moves in order to wake
			return
		}
		if e.interrupt = interrupt; e.wanted != "" {
			interrupt(errors.New(e.wanted))
		}
	})
	go func() {
		defer close(d.waking)
		defer interrupt(nil)
		select {
		case <-wanted.Done():
			d.wake(ctx, p, func() { cancel(fmt.Errorf("the pod was woken by %w", context.Cause(wanted))) })
		case <-d.ended:
		}
	}()
	return d, nil
}

func (d *Departure) wake(ctx context.Context, p state.Pod, cancel func()) {
	if d.m.claimRoom(d.e, p, false) != "" {
		return
	}
	if d.m.with(func() { d.woken = !d.frozen; d.e.claims = d.woken }); d.woken {
		cancel()
		_ = d.m.wake(ctx, d.e, p) // it has reported a failure
	}
}

// Freeze fails if the pod has begun to wake. Otherwise the pod sleeps until End, and its packets wait.
func (d *Departure) Freeze() (err error) {
	d.m.with(func() {
		if d.frozen = !d.woken; d.woken {
			err = errors.New("the pod has woken")
		}
	})
	return err
}

// End returns when the move may unlock the pod, and reports whether the pod has woken.
func (d *Departure) End() (woke bool) {
	close(d.ended)
	<-d.waking
	d.m.Store.Doubt(d.uid) // if it is still here, the target may have found it damaged
	d.m.with(func() { d.e.interrupt, d.e.recheck = nil, true })
	d.e.poke.Notify()
	return d.woken && !d.m.Store.Has(d.uid)
}
