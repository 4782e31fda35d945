package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/drill"
	drillreport "github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// drillFlags are the flags of drill run.
type drillFlags struct {
	pod         string
	seed        uint64
	dryRun      bool
	junit, html string
	lab         bool
	manifests   manifestFlags
	images      map[string]string
}

func (c *cli) drillRun() *cobra.Command {
	var flags drillFlags
	cmd := &cobra.Command{
		Use:   "run FILE|NAME",
		Short: "Run a scenario of faults against a pod",
		Long: `Runs a built-in scenario, or one from a file ("-" is stdin), and checks that the pod and the mesh survive it.

The nodes that it acts on need drills.enabled in their configuration. A drill that may cost the quorum or stop other
pods is refused, unless its scenario allows that. Every fault ends by itself. Ctrl-C and drover drill halt heal them
at once.

Exit codes:
  0    all checks passed
  1    a check failed
  2    the scenario or a flag is invalid
  3    the pod or a node was not found
  4    the agent or the quorum is unreachable
  5    the drill was halted or stopped early, and no check failed
  6    the drill was refused, or a check did not hold before the first fault
  130  interrupted`,
		Example: `  drover drill run link-cut --lab
  drover drill run target-crash --lab --manifest web.yaml
  drover drill run moves --lab --manifest shop/ --pod sts/db
  drover drill run link-cut --pod web --dry-run
  drover drill run link-cut --pod web
  drover drill run my-drill.yaml --seed 7 --junit drill.xml --html drill.html`,
		Args:              argCount(1, 1),
		ValidArgsFunction: cobra.FixedCompletions(scenario.Names(), cobra.ShellCompDirectiveDefault),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			s, err := scenario.Load(args[0], c.in)
			if err != nil {
				return usageError{err: err}
			}
			if err := flags.checkFiles(); err != nil {
				return err
			}
			if !cmd.Flags().Changed("seed") {
				flags.seed = rand.Uint64N(1_000_000) // short enough to type
			}
			switch {
			case len(flags.manifests.paths) > 0 && !flags.lab:
				return usageError{err: errors.New("--manifest needs --lab"), hint: "on a live mesh, name a running pod with --pod"}
			case len(flags.images) > 0 && len(flags.manifests.paths) == 0:
				return usageError{err: errors.New("--image needs --manifest")}
			case flags.manifests.recursive && len(flags.manifests.paths) == 0:
				return usageError{err: errors.New("--recursive needs --manifest")}
			case c.selector != "" && (flags.lab || flags.pod != ""):
				return usageError{err: errors.New("--selector excludes --pod and --lab")}
			case flags.lab:
				return c.runLabDrill(cmd.Context(), s, flags)
			}
			client := c.client()
			defer client.Close()
			if flags.pod != "" || c.selector != "" {
				if flags.pod, err = c.onePod(cmd.Context(), client, flags.pod, true); err != nil {
					return err
				}
			} else if s.Pod != "" {
				flags.pod = c.podName(s.Pod)
			}
			return c.runDrill(cmd.Context(), c.liveMesh(client), s, flags)
		},
	}
	cmd.Flags().StringVar(&flags.pod, "pod", "", "`name` of the pod to test, instead of the scenario's; or its workload, as KIND/NAME")
	c.addSelection(cmd)
	cmd.Flags().BoolVar(&flags.lab, "lab", false, "run in a throw-away mesh on this machine; needs root")
	cmd.Flags().StringArrayVar(&flags.manifests.paths, "manifest", nil, "`file` or directory to apply in the lab; can be repeated (default: a Redis)")
	cmd.Flags().BoolVarP(&flags.manifests.recursive, "recursive", "R", false, "also read the subdirectories of --manifest")
	cmd.Flags().BoolVar(&flags.manifests.skip, "skip-unsupported", false, "leave out the objects of --manifest whose kinds drover does not support")
	cmd.Flags().StringToStringVar(&flags.images, "image", nil, "take an image of the manifest from an archive instead of its registry, as `NAME=FILE`")
	cmd.Flags().Uint64Var(&flags.seed, "seed", 0, "`number` that picks targets and points, to repeat a run (default random)")
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "show what the drill would hit, and change nothing")
	cmd.Flags().StringVar(&flags.junit, "junit", "", "also write the report to this `file` as JUnit XML")
	cmd.Flags().StringVar(&flags.html, "html", "", "also write the report to this `file` as a web page with a time line")
	return cmd
}

// checkFiles refuses a report's path before the drill has run for nothing.
func (f drillFlags) checkFiles() error {
	if f.junit != "" && filepath.Clean(f.junit) == filepath.Clean(f.html) {
		return usageError{err: errors.New("--junit and --html name the same file"), hint: "give each report its own file"}
	}
	for _, path := range []string{f.junit, f.html} {
		if path == "" {
			continue
		}
		err := unix.Access(path, unix.W_OK)
		if errors.Is(err, unix.ENOENT) {
			err = unix.Access(filepath.Dir(path), unix.W_OK)
		} else if info, _ := os.Stat(path); info != nil && info.IsDir() {
			err = unix.EISDIR
		}
		if err != nil {
			return usageError{err: fmt.Errorf("cannot write a report to %s: %w", path, err), hint: "name a file in a writable directory"}
		}
	}
	return nil
}

func (c *cli) liveMesh(client *api.Client) drill.Place {
	return drill.Place{
		Agent: func(string) drill.Agent { return client },
		Dial:  new(net.Dialer).DialContext,
		Halt: func(ctx context.Context) error {
			_, err := c.haltDrill(ctx, client)
			return err
		},
	}
}

// runDrill runs or plans a drill, and prints the result. An interrupt or the end of ctx stops the drill.
func (c *cli) runDrill(ctx context.Context, place drill.Place, s scenario.Scenario, flags drillFlags) error {
	o := drill.Options{Pod: flags.pod, Seed: flags.seed}
	if flags.dryRun {
		plan, err := drill.DryRun(ctx, place, s, o)
		if err != nil {
			return err
		}
		return c.print(plan, func(w io.Writer) error { return writeDrillPlan(w, plan) })
	}
	if began := c.now(); !c.structured() {
		o.Progress = func(line string) {
			fmt.Fprintf(c.out, "%5.1fs  %s\n", c.now().Sub(began).Seconds(), ui.Printable(line, ' '))
		}
	}
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	over := make(chan error, 1)
	return c.interruptible(context.WithoutCancel(ctx), operation{
		do: func(waiting context.Context) error {
			go func() { over <- c.reportDrill(running, place, s, o, flags) }()
			select {
			case err := <-over:
				return err
			case <-waiting.Done():
				return waiting.Err()
			}
		},
		undo:     func(context.Context) { stop(errInterrupted) },
		exitHint: "the faults end at their deadlines, or at once with drover drill halt",
	})
}

// reportDrill runs a drill, writes its reports, and returns its exit code as an error.
func (c *cli) reportDrill(ctx context.Context, place drill.Place, s scenario.Scenario, o drill.Options, flags drillFlags) error {
	r, err := drill.Run(ctx, place, s, o)
	if err == nil {
		if err := errors.Join(saveDrillReport(flags.junit, r.WriteJUnit), saveDrillReport(flags.html, r.WriteHTML), c.printDrill(&r)); err != nil {
			return err
		}
	}
	switch {
	case r.Passed:
		return nil
	case ctx.Err() != nil:
		return errInterrupted
	case err != nil:
		return err
	case len(r.Failed()) == 0:
		return exitStatus(exitAborted)
	}
	return exitStatus(exitFailure)
}

func (c *cli) printDrill(r *drillreport.Report) error {
	var encoded bytes.Buffer
	if err := r.WriteJSON(&encoded); err != nil {
		return err
	}
	return c.print(json.RawMessage(encoded.Bytes()), func(w io.Writer) error {
		fmt.Fprintln(w)
		return r.WriteText(w)
	})
}

func saveDrillReport(path string, write func(io.Writer) error) error {
	if path == "" {
		return nil
	}
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("saving the report: %w", err)
	}
	return errors.Join(write(f), f.Close())
}

func writeDrillPlan(w io.Writer, plan drill.Plan) error {
	fmt.Fprintf(w, "Drill %s on pod %s, with seed %d\n", plan.Name, plan.Pod, plan.Seed)
	for i, step := range plan.Steps {
		fmt.Fprintf(w, "Step %d of %d: %s %s\n", i+1, len(plan.Steps), step.Kind, step.Detail)
		for _, f := range step.Faults {
			fmt.Fprintf(w, "  with %s\n", f)
		}
		for _, risk := range step.Risks {
			fmt.Fprintf(w, "  note: %s\n", risk)
		}
	}
	if len(plan.Probes) > 0 {
		fmt.Fprintf(w, "Probes: %s\n", strings.Join(plan.Probes, ", "))
	}
	for _, note := range plan.Notes {
		fmt.Fprintf(w, "Note: %s\n", ui.Printable(note, ' '))
	}
	if len(plan.Steps) > 1 {
		fmt.Fprintln(w, "Note: later steps may hit other nodes after a failed move, a failover or an election")
	}
	_, err := fmt.Fprintf(w, "\nNothing was changed. To run this plan, replace --dry-run with --seed %d.\n", plan.Seed)
	return err
}
