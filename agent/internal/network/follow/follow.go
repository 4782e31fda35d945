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

	"github.com/drover-mesh/drover/state"
)

// Interval is how often a loop checks its part when no change is known.
const Interval = 10 * time.Second

// retryInterval is the first wait after a failure. It doubles up to the loop's interval.
const retryInterval = time.Second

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
	Every  time.Duration // between checks; zero means [Interval]
	Log    *slog.Logger

	mu      sync.Mutex
	applied *P // nil after a failure
	problem atomic.Pointer[string]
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
	changes, every := l.State.Watch(ctx), cmp.Or(l.Every, Interval)
	checks := time.NewTicker(every)
	defer checks.Stop()
	logged, backOff := "", retryInterval
	for check := true; ; {
		var retry <-chan time.Time
		if err := l.apply(ctx, check); err == nil {
			logged, backOff = "", retryInterval
		} else if ctx.Err() == nil {
			if err.Error() != logged {
				l.Log.Error("could not set up "+l.Name+"; retrying", "err", err)
			}
			logged, retry, backOff = err.Error(), time.After(backOff), min(2*backOff, every)
		}
		check = false
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-retry:
		case <-checks.C:
			check = true
		}
	}
}
