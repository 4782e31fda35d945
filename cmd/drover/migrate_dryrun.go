package main

import (
	"context"
	"errors"
	"io"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// errRefused means that a dry run found obstacles. They are already printed.
var errRefused = errors.New("refused")

// dryRun checks a move and prints the estimate. It changes nothing, so an interrupt needs no rollback.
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
