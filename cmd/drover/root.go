package main

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/credential"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// defaultSocket is where an agent with the default configuration listens.
const defaultSocket = "/run/drover/agent.sock"

// cli is one invocation of drover: its streams and global flags.
type cli struct {
	in        io.Reader
	out, err  io.Writer
	now       func() time.Time
	width     func() int                    // terminal width in columns; nil if out is not a terminal
	notify    func(chan<- os.Signal) func() // sends interrupts to the channel until the returned function is called
	socket    string
	output    string
	namespace string  // of -n, or ""
	machine   machine // the host that mesh init and mesh join set up
	program   string  // the path of this executable

	selector      string         // of -l, or ""
	allNamespaces bool           // -A
	running       *cobra.Command // set once its RunE is called; from then on an error is not a usage error

	context    string                 // of --context, or ""
	credential *credential.Credential // nil without a context
}

// run executes a command line and returns the exit code.
func (c *cli) run(ctx context.Context, args []string) int {
	c.out, c.err = ui.Escaping(c.out), ui.Escaping(c.err)
	root := c.command()
	root.SetArgs(args)
	root.SetIn(c.in)
	root.SetOut(c.out)
	root.SetErr(c.err)
	cmd, err := execute(ctx, root)
	if err == nil {
		return exitOK
	}
	if c.running == nil {
		err = parseError(cmd, err)
	}
	c.report(err)
	return exitCode(err)
}

func (c *cli) command() *cobra.Command {
	root := &cobra.Command{
		Use:   "drover",
		Short: "Live-migrate pods between sites",
		Long: `drover moves running, stateful pods between the sites of a mesh. A pod keeps its address, its memory, its files and
its open TCP connections.

Exit codes:
  0    success
  1    failure
  2    invalid usage or input
  3    not found
  4    an agent, a node or the quorum is unreachable
  5    a move failed or was cancelled, and was rolled back
  6    refused in the current state
  130  interrupted

drover pod exec exits with the code of its command.`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.PersistentFlags().StringVar(&c.socket, "socket", cmp.Or(os.Getenv("DROVER_SOCKET"), defaultSocket), "`path` of the agent's socket; also set by DROVER_SOCKET")
	root.PersistentFlags().StringVar(&c.context, "context", "", "credential `file` or name, to work from any machine; also set by DROVER_CONTEXT")
	root.PersistentFlags().StringVarP(&c.output, "output", "o", "table", "output `format`: table, wide, json, yaml, jsonpath=TEMPLATE, or name")
	root.AddCommand(
		c.podCommand(), c.migrateCommand(), c.migrationCommand(), c.rebalanceCommand(), c.eventsCommand(), c.imageCommand(), c.volumeCommand(), c.checkpointCommand(), c.nodeCommand(), c.siteCommand(), c.statusCommand(), c.meshCommand(),
		c.versionCommand(), c.agentCommand(), c.faultCommand(), c.fenceCommand(), c.pagerCommand(), c.resolverCommand(), c.restoreSocketsCommand(), c.smallPagesCommand(), c.tunnelCommand(), c.witnessCommand(), newDoctorCommand(), newLabCommand(), newBenchCommand(), newManCommand(),
	)
	root.AddCommand(c.uiCommand(), c.drillCommand(), c.userCommand())
	root.AddCommand(c.topCommand(), c.topologyCommand(), c.supportBundleCommand())
	root.AddCommand(c.applyCommand(), c.diffCommand(), c.scaleCommand(), c.rolloutCommand(), c.createCommand(), c.portForwardCommand())
	root.AddCommand(c.shortcuts()...)
	groupByTopic(root)
	walk(root, c.qualifyFirstArgument)
	c.addVersionFlag(root)
	walk(root, addAliases)
	walk(root, listsNames)
	walk(root, c.markStarted)
	c.complete(root)
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(ui.Formats(), cobra.ShellCompDirectiveNoFileComp)) // fails only if the flag is undefined
	return root
}

// markStarted makes cmd set c.running and load the context when it runs. A command that only groups others shows its help
// and rejects arguments.
func (c *cli) markStarted(cmd *cobra.Command) {
	if cmd.RunE == nil {
		cmd.Args = noArgs
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.running = cmd
		if err := c.loadContext(cmd); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

// query returns the RunE of a command that calls an agent. An interrupt cancels the call.
func (c *cli) query(do func(ctx context.Context, client *api.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := c.checkOutput(); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
		defer stop()
		client := c.client()
		defer client.Close()
		err := do(ctx, client, args)
		if err != nil && ctx.Err() != nil {
			return errInterrupted
		}
		return err
	}
}

// interrupts returns the signals that stop a command.
func interrupts() []os.Signal { return []os.Signal{os.Interrupt, syscall.SIGTERM} }
