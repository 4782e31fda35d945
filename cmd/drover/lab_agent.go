package main

import (
	"context"
	"fmt"
	"os/signal"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/test/lab"
)

// agentVerb is an action on a site's agent.
type agentVerb struct {
	name, short, long string
	done              string // message format; its argument is the site
	do                func(l *lab.Lab, ctx context.Context, site string) error
}

// newLabAgents returns the lab's equivalents of systemctl start, stop, restart and kill.
func newLabAgents(flags *labFlags) []*cobra.Command {
	verbs := []agentVerb{
		{
			name: "start", short: "Start the agents of sites",
			long: `Starts the agents of the given sites, each with its own /etc/drover/agent.yaml, and waits until they answer. From
then on, an agent that exits is restarted after a second, as under systemd.`,
			done: "the agent of %s is running\n", do: (*lab.Lab).StartAgent,
		},
		{
			name: "stop", short: "Stop the agents of sites; pods keep running",
			done: "the agent of %s is stopped\n", do: (*lab.Lab).StopAgent,
		},
		{
			name: "restart", short: "Restart the agents of sites; pods keep running",
			done: "the agent of %s is running\n", do: func(l *lab.Lab, ctx context.Context, site string) error {
				if err := l.StopAgent(ctx, site); err != nil {
					return err
				}
				return l.StartAgent(ctx, site)
			},
		},
		{
			name: "kill", short: "Kill the agents of sites, as in a crash; they restart after a second",
			done: "the agent of %s was killed\n", do: func(l *lab.Lab, ctx context.Context, site string) error {
				return l.SignalAgent(ctx, site, unix.SIGKILL)
			},
		},
	}
	var commands []*cobra.Command
	for _, v := range verbs {
		commands = append(commands, newLabAgent(flags, v))
	}
	return commands
}

func newLabAgent(flags *labFlags, v agentVerb) *cobra.Command {
	return &cobra.Command{
		Use: v.name + " SITE...", Short: v.short, Long: v.long,
		Example: fmt.Sprintf("  drover lab %s ams\n  drover lab %[1]s fra nyc --output json", v.name),
		Args:    argCount(1, unlimited),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
			defer stop()
			ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
			defer cancel()
			l, err := lab.Open(flags.name)
			if err != nil {
				return labFailure(err)
			}
			sites := []lab.SiteStatus{}
			for _, site := range args {
				if err := v.do(l, ctx, site); err != nil {
					return err
				}
				status, err := l.SiteStatus(ctx, site)
				if err != nil {
					return err
				}
				sites = append(sites, status)
				if !ui.Structured(outputOf(cmd)) {
					fmt.Fprintf(cmd.OutOrStdout(), v.done, site)
				}
			}
			if ui.Structured(outputOf(cmd)) {
				return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), sites)
			}
			return nil
		},
	}
}
