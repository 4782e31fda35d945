package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

// labFlags holds the flags that all lab commands share.
type labFlags struct{ name string }

// labFailure gives a missing lab the "not found" exit code.
func labFailure(err error) error {
	if errors.Is(err, lab.ErrNotUp) {
		return &api.Error{Code: api.NotFound, Why: err.Error(), Cure: "list labs with drover lab ls, or start one with drover lab up"}
	}
	return err
}

func newLabCommand() *cobra.Command {
	var flags labFlags
	cmd := &cobra.Command{
		Use:   "lab",
		Short: "Run a whole mesh on this machine, over an emulated WAN",
		Long: `Runs a mesh of emulated hosts on this machine. Each site has its own network, mounts, processes, /run and state
directory, and runs a real agent. An emulated WAN connects the sites and one host outside the mesh, called client.
drover lab down removes everything. Needs root.`,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			return ui.CheckFormat(outputOf(cmd))
		},
	}
	cmd.PersistentFlags().StringVar(&flags.name, "name", "lab", "lab `name`; several labs can run at once")
	cmd.AddCommand(newLabUp(&flags), newLabDown(&flags), newLabList(&flags), newLabExec(&flags), newLabWAN(&flags), newLabDemo(&flags))
	cmd.AddCommand(
		newLabAdmin(&flags, "kubectl", "  drover lab kubectl east -- get nodes\n  drover lab kubectl east -- drover migrate web-0 --to-cluster west"),
		newLabAdmin(&flags, "helm", "  drover lab helm east -- list --all-namespaces"))
	cmd.AddCommand(newLabAgents(&flags)...)
	cmd.AddCommand(newLabProcesses()...)
	return cmd
}

func newLabUp(flags *labFlags) *cobra.Command {
	var options lab.Options
	var network string
	var hosts labHosts
	var kubernetes labKubernetes
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Start a lab, unless it is already running",
		Long: `Starts a lab, unless it is already running.

The agents get your OTEL_ environment variables, except with --kubernetes. They can reach only the lab's hosts, so run the
collector on one of those, such as client.`,
		Example: `  drover lab up --sites 3 --wan 200mbit/50ms
  drover lab up --wan 200mbit/50ms,jitter=5ms,reorder=1%,loss=0.1%
  drover lab up --clock fra=+100000s --cpu-mask fra=avx2,bmi2 --disk ams=512mb
  drover lab up --overlay wireguard --nat ams=cloud,fra=home,nyc=cgnat
  drover lab up --sites 5 --bare             # then set up the mesh with drover mesh init and join
  drover lab up --kubernetes                 # clusters east and west; needs make kubernetes
  drover lab up --kubernetes --sites 4 --cluster east=ams,nyc --cluster west=fra --containerd 1.7`,
		Args: noArgs,
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			options.Name = flags.name
			options.AgentEnv = slices.DeleteFunc(os.Environ(), func(v string) bool { return !strings.HasPrefix(v, "OTEL_") })
			if options.Hosts, err = hosts.parse(options.Sites); err != nil {
				return err
			}
			if options.Conditions, err = wan.ParseConditions(network); err != nil {
				return err
			}
			if !cmd.Flags().Changed("timeout") {
				options.Timeout = 0
			}
			return kubernetes.parse(cmd, options)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), interrupts()...)
			defer stop()
			if kubernetes.enabled {
				return kubernetes.up(ctx, cmd)
			}
			l, err := lab.Up(ctx, options, func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), line) })
			if err != nil && ctx.Err() != nil {
				return errInterrupted
			}
			if err != nil {
				return err
			}
			if ui.Structured(outputOf(cmd)) {
				return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), l.Status(ctx))
			}
			name := ""
			if flags.name != "lab" {
				name = " --name " + flags.name
			}
			first, other := l.Sites()[0].Name, l.Hosts()[1].Name
			hints := `Try:
  drover lab ls%[1]s
  drover lab exec%[1]s %[2]s -- drover status
  drover lab wan set%[1]s %[2]s %[3]s loss=0.5%% jitter=5ms
  drover lab down%[1]s
`
			if options.Bare {
				hints = `Try:
  drover lab exec%[1]s %[2]s -- drover doctor
  drover lab exec%[1]s %[2]s -- drover mesh init
  drover lab start%[1]s %[2]s
  drover lab down%[1]s
`
			}
			fmt.Fprintf(cmd.OutOrStdout(), hints, name, first, other)
			return nil
		},
	}
	cmd.Flags().IntVar(&options.Sites, "sites", 3, "`number` of sites")
	cmd.Flags().StringVar(&network, "wan", "200mbit/50ms", wanUsage)
	cmd.Flags().StringVar((*string)(&options.Overlay), "overlay", string(state.VXLAN), "pod network `backend`: vxlan, wireguard or routed")
	cmd.Flags().BoolVar(&options.Strict, "strict", false, "make the mesh strict, with the last site as its only server")
	cmd.Flags().TextVar(&options.PodCIDR6, "pod-cidr6", netip.Prefix{}, "IPv6 pod `network`, such as fd00:10:88::/64")
	cmd.Flags().Uint64Var(&options.Seed, "seed", 1, "random `seed` of the WAN")
	hosts.addFlags(cmd)
	kubernetes.addFlags(cmd)
	cmd.Flags().BoolVar(&options.Bare, "bare", false, "start only the hosts: no identities, configuration or agents")
	cmd.Flags().DurationVar(&options.Timeout, "timeout", time.Minute, "give up and clean up after this `duration`; the default grows to 15s a site, and is 5m with --kubernetes")
	return cmd
}

func newLabDown(flags *labFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "down",
		Short:   "Remove a lab completely, even after a crash",
		Example: "  drover lab down\n  drover lab down --name demo",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 30*time.Second)
			defer cancel()
			if err := lab.Down(ctx, flags.name); err != nil {
				return err
			}
			if ui.Structured(outputOf(cmd)) {
				return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), map[string]string{"name": flags.name, "state": "down"})
			}
			fmt.Fprintf(cmd.OutOrStdout(), "lab %s is down\n", flags.name)
			return nil
		},
	}
}

func newLabExec(flags *labFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "exec SITE -- COMMAND [ARG...]",
		Short:   "Run a command in a site, or on the outside host \"client\"",
		Example: "  drover lab exec ams -- drover status\n  drover lab exec client -- ip route",
		Args:    argCount(2, unlimited),
		RunE: func(_ *cobra.Command, args []string) error {
			l, err := lab.Open(flags.name)
			if err != nil {
				return labFailure(err)
			}
			code, err := l.Run(args[0], args[1:])
			if err != nil {
				return err
			}
			os.Exit(code)
			return nil
		},
	}
}

// newLabProcesses returns the hidden commands that a lab starts itself.
func newLabProcesses() []*cobra.Command {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	var dir, site string
	router := &cobra.Command{Use: "wan-router", Hidden: true, Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		return lab.RunRouter(cmd.Context(), dir, log)
	}}
	siteInit := &cobra.Command{Use: "site-init", Hidden: true, Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		return lab.SiteInit(cmd.Context(), dir, site, log)
	}}
	siteExec := &cobra.Command{Use: "site-exec", Hidden: true, Args: argCount(1, unlimited), RunE: func(_ *cobra.Command, args []string) error {
		code, err := lab.SiteExec(dir, site, args)
		if err != nil {
			return err
		}
		os.Exit(code)
		return nil
	}}
	for _, cmd := range []*cobra.Command{router, siteInit, siteExec} {
		cmd.Flags().StringVar(&dir, "dir", "", "directory of the lab")
	}
	for _, cmd := range []*cobra.Command{siteInit, siteExec} {
		cmd.Flags().StringVar(&site, "site", "", "name of the site")
	}
	return []*cobra.Command{router, siteInit, siteExec}
}
