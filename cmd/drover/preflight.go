package main

import (
	"context"
	"errors"
	"io"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// errRefused is a move that can't be, which has been told.
var errRefused = errors.New("refused")

// dryRun shows what a move would be. Interrupted, it just ends: there is nothing to undo.
func (c *cli) dryRun(ctx context.Context, client *api.Client, pod, to string, o api.MoveOptions) error {
	p, err := client.Preflight(ctx, pod, to, o)
	if err != nil {
		return err
	}
	if err := c.print(p, func(w io.Writer) error { return ui.WritePreflight(w, p) }); err != nil {
		return err
	}
	if len(p.Refusals) > 0 {
		return errRefused
	}
	return nil
}
