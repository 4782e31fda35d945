package coldmove

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// sourceTimeout is how long a source keeps a move open that nobody asks it to send. Its caller or its last agent has died.
	sourceTimeout = 20 * time.Second
	// targetTimeout is the same for a target, which also waits while the source measures the files or the link is down.
	targetTimeout = 10 * time.Minute
	// retryInterval is how often a node checks the moves that it has a part in.
	retryInterval = 250 * time.Millisecond
	// failureInterval is how soon a failed removal is repeated.
	failureInterval = 10 * time.Second
)

var errBusy = errors.New("it is being started, moved or removed")

// locked runs do with a move's current record and its pod's lock, if expected accepts the record.
func (m *Mover) locked(ctx context.Context, id string, expected func(state.ColdMove) bool, do func(state.ColdMove) error) error {
	if err := m.Proposer.Sync(ctx, "reading the mesh's state"); err != nil {
		return err
	}
	g, ok := m.view().ColdMove(id)
	if !ok || !expected(g) {
		return ended()
	}
	busy := api.Errorf(api.FailedPrecondition, "", "%w", errBusy).WithCure("try again when that has ended")
	if _, taken := m.busy.LoadOrStore(id, true); taken {
		return busy
	}
	defer m.busy.Delete(id)
	if g.UID != "" {
		if !m.Owner.Lock(g.UID) {
			return busy
		}
		defer m.Owner.Unlock(g.UID)
	}
	if now, _ := m.view().ColdMove(id); now.Phase != g.Phase { // it ended before it was locked
		return ended()
	}
	return do(g)
}

// transfer runs one end of an open move, and cancels it if the move ends.
func (m *Mover) transfer(ctx context.Context, id string, ours func(state.ColdMove) bool, do func(context.Context, state.ColdMove) error) error {
	over := func(g state.ColdMove) bool { return g.Phase != state.Reserved }
	return m.locked(ctx, id, func(g state.ColdMove) bool { return !over(g) && ours(g) }, func(g state.ColdMove) error {
		var watcher sync.WaitGroup
		defer watcher.Wait()
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		watcher.Go(func() {
			m.await(ctx, id, over)
			cancel(ended())
		})
		return do(ctx, g)
	})
}

func ended() error {
	return api.Errorf(api.Aborted, "", "the move is not open: it was cancelled, or the files were used or removed meanwhile").WithCure("try again")
}

// Run removes this node's spare copies and aborts abandoned moves, until ctx ends.
func (m *Mover) Run(ctx context.Context) {
	var due map[step]time.Time
	task.Loop{Wake: task.On(m.Proposer.Watch(ctx))}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		if due = m.reconcile(ctx, due, time.Now()); len(due) > 0 {
			again = retryInterval
		}
		return again, nil
	})
}

// step is something that this node has yet to do for a move: abort it if it is open, or else remove the spare copy.
type step struct {
	id   string
	open bool
}

// reconcile takes the steps that are due, and returns when the others are.
func (m *Mover) reconcile(ctx context.Context, due map[step]time.Time, now time.Time) map[step]time.Time {
	next := map[step]time.Time{}
	for _, g := range m.view().ColdMoves() {
		s, wait := step{g.ID, g.Phase == state.Reserved}, time.Duration(0)
		switch {
		case s.open && g.Source == m.Node.Name:
			wait = sourceTimeout
		case g.Spare() != m.Node.Name:
			continue
		case s.open:
			wait = targetTimeout
		}
		_, busy := m.busy.Load(g.ID)
		if next[s] = due[s]; busy || due[s].IsZero() {
			next[s] = now.Add(wait)
		}
		if busy || now.Before(next[s]) {
			continue
		}
		if s.open {
			m.abort(ctx, g.ID)
		} else if err := m.cleanUp(ctx, g.ID); err != nil && !errors.Is(err, errBusy) && ctx.Err() == nil {
			m.Log.Error("could not remove the spare copy of a cold move", "of", g.String(), "err", err)
			next[s] = now.Add(failureInterval)
		}
	}
	return next
}

func (m *Mover) cleanUp(ctx context.Context, id string) error {
	spare := func(g state.ColdMove) bool { return g.Phase != state.Reserved && g.Spare() == m.Node.Name }
	if err := m.locked(ctx, id, spare, func(g state.ColdMove) error { return m.removeCopy(ctx, g) }); err != nil {
		return err
	}
	return m.Proposer.Commit(ctx, "finishing a move", state.ForgetColdMove{ID: id, Node: m.Node.Name})
}

// removeCopy removes all that this node has of a move's pod and volumes.
func (m *Mover) removeCopy(ctx context.Context, g state.ColdMove) error {
	if g.UID != "" {
		p, ok := m.view().PodByUID(g.UID)
		if !ok {
			p = state.Pod{Name: g.Pod, UID: g.UID}
			for _, name := range g.Containers {
				p.Containers = append(p.Containers, state.Container{Name: name})
			}
		}
		if err := m.Teardown.RemovePod(ctx, p, false); err != nil {
			return err
		}
	}
	return m.Teardown.RemoveVolumes(g.Volumes)
}
