package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) cancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cancel MIGRATION",
		Short: "Cancel a move and wait for its rollback",
		Long: `Deletes a Migration and waits until the pod runs on its old node again. A move that is past its point of no return
finishes instead, and the exit code is 6.`,
		Example: "  kubectl drover cancel web-0-x7k2p",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.cancel(cmd.Context(), args[0]) },
	}
}

func (c *cli) cancel(ctx context.Context, name string) error {
	cluster, m, err := c.getMigration(ctx, name)
	if err != nil {
		return err
	}
	what := "cancelling Migration " + name
	if m.Status.Phase.Finished() {
		return api.Errorf(api.FailedPrecondition, what, "it has finished already: %s", m.Status.Message)
	}
	f := c.follower(cluster, m)
	if err := f.cancel(ctx); err != nil {
		return err
	}
	switch s := f.last.Status; {
	case s.Phase == v1alpha1.Succeeded:
		return api.Errorf(api.FailedPrecondition, what, "it was past its point of no return: %s", s.Message)
	case s.Reason == v1alpha1.ReasonError || s.Reason == v1alpha1.ReasonUnavailable:
		return outcome(f.last)
	}
	return c.print(typed(f.last), func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "Migration %s is deleted: %s.\n", name, ui.Printable(f.last.Status.Message, ' '))
		return err
	})
}
