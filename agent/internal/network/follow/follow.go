// Package follow keeps a part of a node's network in line with the committed state.
package follow

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// State is the committed state.
type State interface {
	View() state.View
	Watch(ctx context.Context) <-chan struct{}
}

// A Loop derives a plan from the state, and applies it when it has changed. It never calls two of its functions at once.
type Loop[P any] struct {
	Name  string // what the loop sets up, for the log
	State State
	// Plan runs after every commit, so it must be quick. Plans are compared with [reflect.DeepEqual].
	Plan  func(state.View) P
	Apply func(context.Context, P) error
	// Intact reports whether an applied plan is still in place. If it is nil, every check applies the plan again.
	Intact func(P) bool
	Every  time.Duration // between checks; zero means [task.Interval]
	// Sooner, if set, may shorten the time until the next check.
	Sooner func() time.Duration
	Log    *slog.Logger

	mu      sync.Mutex
	applied *P // nil after a failure
	problem atomic.Pointer[string]
	suspect atomic.Bool // see Recheck
	wake    task.Signal
}

// Problem says why the last plan could not be applied, or returns "". It does not wait for a running Apply.
func (l *Loop[P]) Problem() string {
	if p := l.problem.Load(); p != nil {
		return *p
	}
	return ""
}

// Sync returns once the current state is applied.
func (l *Loop[P]) Sync(ctx context.Context) error { return l.apply(ctx, false) }

// Check is like Sync, but also repairs what another program has removed.
func (l *Loop[P]) Check(ctx context.Context) error { return l.apply(ctx, true) }

// Recheck makes Run check at once.
func (l *Loop[P]) Recheck() {
	l.suspect.Store(true)
	l.wake.Notify()
}

func (l *Loop[P]) apply(ctx context.Context, check bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	plan := l.Plan(l.State.View())
	if l.applied != nil && reflect.DeepEqual(plan, *l.applied) && (!check || l.Intact != nil && l.Intact(plan)) {
		return nil
	}
	l.applied = nil
	if err := l.Apply(ctx, plan); err != nil {
		l.problem.Store(new("this node could not set up " + l.Name + ": " + err.Error()))
		return err
	}
	l.applied = &plan
	l.problem.Store(nil)
	return nil
}

// Run follows the state until ctx ends. It logs an error once, however often it recurs.
func (l *Loop[P]) Run(ctx context.Context) {
	var due time.Time // of the next check, which commits don't postpone
	loop := task.Loop{
		Wake: task.On(l.State.Watch(ctx), l.wake.Watch(ctx)), Every: cmp.Or(l.Every, task.Interval),
		Failed: task.LogOnce(l.Log.Error, "could not set up "+l.Name+"; retrying"),
	}
	loop.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) {
		check := l.suspect.Swap(false) || time.Until(due) <= 0
		err := l.apply(ctx, check)
		wait := task.Align(loop.Every)
		if l.Sooner != nil {
			wait = min(wait, l.Sooner())
		}
		if check || wait < time.Until(due) {
			due = time.Now().Add(wait)
		}
		return max(time.Until(due), 1), err
	})
}
