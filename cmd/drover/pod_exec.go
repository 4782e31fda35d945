package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// exitStatus is the exit code of a command that ran in a pod. drover exits with the same code.
type exitStatus int

func (e exitStatus) Error() string { return fmt.Sprintf("the command exited with code %d", int(e)) }

func (c *cli) podExec() *cobra.Command {
	e := api.Exec{}
	stdin := false
	cmd := &cobra.Command{
		Use:   "exec POD [-it] [-c CONTAINER] -- COMMAND [ARG...]",
		Short: "Run a command in a pod",
		Long: `Runs a command in a container of a running pod, on any node, with the container's user and environment. drover
exits with the command's exit code. For a workload or a Service as KIND/NAME, or with -l, it picks a ready pod.

The pod cannot move while the command runs: CRIU checkpoints only descendants of the container's first process.
drover migrate reports such a command by name.`,
		Example: "  drover pod exec redis -- redis-cli info memory\n  drover pod exec -it shop -c web -- sh\n  drover pod exec deployment/web -- env",
		Args:    argCount(2, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			e.Pod, e.Command = args[0], args[1:]
			e.Stdout, e.Stderr = ui.Raw(c.out), ui.Raw(c.err)
			if stdin {
				e.Stdin = c.in
			}
			if e.TTY {
				restore, err := c.rawTerminal(ctx, &e)
				if err != nil {
					return err
				}
				defer restore()
			}
			code, err := client.Exec(ctx, e)
			if err != nil {
				return err
			}
			if code != 0 {
				return exitStatus(code)
			}
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&stdin, "stdin", "i", false, "pass stdin to the command")
	cmd.Flags().BoolVarP(&e.TTY, "tty", "t", false, "allocate a terminal")
	cmd.Flags().StringVarP(&e.Container, "container", "c", "", "container `name` (default: the first)")
	cmd.Flags().SetInterspersed(true)
	c.addSelection(cmd)
	return annotate(cmd, podsKey, anyPod)
}

// rawTerminal switches the terminal to raw mode and forwards its size changes, until restore is called.
func (c *cli) rawTerminal(ctx context.Context, e *api.Exec) (restore func(), err error) {
	in, ok := c.in.(*os.File)
	if !ok || !ui.IsTerminal(in) {
		return nil, &api.Error{Code: api.InvalidArgument, Why: "--tty needs a terminal, but stdin is not one", Cure: "run it without -t"}
	}
	fd := int(in.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, fmt.Errorf("switching the terminal to raw mode: %w", err)
	}
	changes := make(chan os.Signal, 1)
	changes <- unix.SIGWINCH // send the initial size
	signal.Notify(changes, unix.SIGWINCH)
	ctx, stop := context.WithCancel(ctx)
	sizes := make(chan api.Size)
	e.Sizes = sizes
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-changes:
			}
			columns, rows, err := term.GetSize(fd)
			if err != nil {
				continue
			}
			select {
			case sizes <- api.Size{Rows: rows, Columns: columns}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() {
		signal.Stop(changes)
		stop()
		<-done
		_ = term.Restore(fd, before) // fails only if the terminal is gone
	}, nil
}
