package feature

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// A Stage is the work that begins at one point of the agent's start.
type Stage struct {
	first []func(context.Context)
	loops []func(context.Context) error
}

// First adds a step that must have ended before the stage's loops begin.
func (s *Stage) First(step func(context.Context)) { s.first = append(s.first, step) }

// Run adds loops that work until the agent stops.
func (s *Stage) Run(loops ...func(context.Context)) {
	for _, loop := range loops {
		s.RunOrFail(func(ctx context.Context) error { loop(ctx); return nil })
	}
}

// RunOrFail adds a loop whose error stops the agent.
func (s *Stage) RunOrFail(loop func(context.Context) error) { s.loops = append(s.loops, loop) }

// Prepare takes the first steps, one after the other.
func (s *Stage) Prepare(ctx context.Context) {
	for _, step := range s.first {
		step(ctx)
	}
}

// Start starts the loops in g.
func (s *Stage) Start(ctx context.Context, g *errgroup.Group) {
	for _, loop := range s.loops {
		g.Go(func() error { return loop(ctx) })
	}
}

func (s *Stage) add(other Stage) {
	s.first, s.loops = append(s.first, other.first...), append(s.loops, other.loops...)
}
