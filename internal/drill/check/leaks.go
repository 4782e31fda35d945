package check

import (
	"context"
	"slices"

	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

// NoLeaks checks that no node keeps anything of a finished move, or of the pod once it has left. It ignores leftovers that
// are older than the drill.
func NoLeaks(t Target) Check { return &noLeaks{target: t, before: make([][]string, len(t.Nodes))} }

type noLeaks struct {
	target Target
	before [][]string // by node
}

func (*noLeaks) Name() string { return "no-leaks" }

func (c *noLeaks) Start(ctx context.Context, _ func(error)) error {
	return c.target.eachNode(ctx, func(ctx context.Context, i int) error {
		seen, err := c.target.inspect(ctx, c.target.Nodes[i])
		c.before[i] = seen.GetLeftovers()
		return err
	})
}

func (c *noLeaks) Finish(ctx context.Context) report.Check {
	err := task.Poll(ctx, pollInterval, func(ctx context.Context) error { return c.target.eachNode(ctx, c.look) })
	return Verdict(c.Name(), "the drill left nothing behind on any node", err)
}

func (c *noLeaks) look(ctx context.Context, i int) error {
	seen, err := c.target.inspect(ctx, c.target.Nodes[i])
	if err != nil {
		return err
	}
	var leaks []string
	for _, leftover := range seen.GetLeftovers() {
		if !slices.Contains(c.before[i], leftover) {
			leaks = append(leaks, "leaked "+leftover)
		}
	}
	return summarize(leaks)
}
