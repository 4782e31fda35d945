// Package check decides whether a pod and its mesh have survived a drill. A check that could not look fails.
package check

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/internal/drill/report"
)

// Check is a condition that must hold in a drill. It is used once.
type Check interface {
	Name() string
	// Start verifies the condition before the first fault. If that succeeds, the check may watch in the background until
	// Finish or the end of ctx. It calls fail once it can no longer pass.
	Start(ctx context.Context, fail func(error)) error
	// Finish gives the verdict after the faults are healed, and stops watching. It may wait for recovery until ctx ends.
	Finish(ctx context.Context) report.Check
}

const (
	// pollInterval is the time between two looks at something that should recover.
	pollInterval = 100 * time.Millisecond
	// lookTimeout is the time for one look, such as a request to an agent.
	lookTimeout = 5 * time.Second
	// startTimeout is how long a condition may take to hold before the first fault, since the pod may have just started.
	startTimeout = 15 * time.Second
)

// Group is a list of started checks.
type Group struct{ checks []Check }

// Start starts the checks in order. They call failed from their own goroutines. After an error none is left running.
func Start(ctx context.Context, checks []Check, failed func(name string, err error)) (*Group, error) {
	for i, c := range checks {
		if err := c.Start(ctx, func(err error) { failed(c.Name(), err) }); err != nil {
			ended, cancel := context.WithCancel(ctx)
			cancel()
			(&Group{checks[:i]}).Finish(ended, 0)
			return nil, fmt.Errorf("check %s fails before any fault: %w", c.Name(), err)
		}
	}
	return &Group{checks}, nil
}

// SuspendExec waits for the commands of exec probes, and starts no more until resume is called. A pod cannot move while
// such a command runs.
func (g *Group) SuspendExec() (resume func()) {
	var suspended []*probe
	for _, c := range g.checks {
		if p, ok := c.(*probe); ok && p.spec.Exec != nil {
			p.turn.Lock()
			suspended = append(suspended, p)
		}
	}
	return func() {
		for _, p := range suspended {
			p.turn.Unlock()
		}
	}
}

// Finish finishes the checks in order. They share the time to recover. If one uses it up, each later one still gets a look.
func (g *Group) Finish(ctx context.Context, within time.Duration) []report.Check {
	deadline := time.Now().Add(within)
	var results []report.Check
	for _, c := range g.checks {
		limited, cancel := context.WithTimeout(ctx, within)
		results = append(results, c.Finish(limited))
		cancel()
		within = max(time.Until(deadline), lookTimeout)
	}
	return results
}

// Verdict returns a check that has failed with err, or that has passed with detail if err is nil.
func Verdict(name, detail string, err error) report.Check {
	if err != nil {
		return report.Check{Name: name, Detail: err.Error()}
	}
	return report.Check{Name: name, Passed: true, Detail: detail}
}
