package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

func newDoctorCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:     "doctor",
		Short:   "Check that this host can run and move pods",
		Example: "  drover doctor\n  drover doctor --config /etc/drover/agent.yaml --output json",
		Long: `Checks this host's kernel, CRIU, container runtime, cgroups, settings and free space, and prints a fix for each
problem. If the agent runs, it also pings pods on other nodes. It changes nothing. Each check has a level:

  ok     nothing to do
  warn   moves work, but something is slower or unavailable
  fail   no pod can move to this host

The exit code is 6 if a check fails.`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			output := outputOf(cmd)
			// Reject an unknown format before running the checks.
			if err := ui.CheckFormat(output); err != nil {
				return err
			}
			settings, socket, err := doctorConfig(cmd.Context(), file)
			if err != nil {
				return err
			}
			report := doctor.Examine(cmd.Context(), doctor.Real{}, settings)
			if socket != "" && !settings.Kubernetes { // kubectl drover doctor makes a test move
				report.Findings = append(report.Findings, pingPods(cmd.Context(), socket)...)
			}
			return presentReport(cmd.OutOrStdout(), report, output)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "agent configuration `file` (default: "+unitConfig+", if it exists)")
	return cmd
}

// doctorConfig returns the settings that the agent would use with file, and its socket. The default file may be missing. If it is
// invalid, that becomes a finding instead of an error.
func doctorConfig(ctx context.Context, file string) (doctor.Config, string, error) {
	config, err, invalid := configs.Default(), error(nil), error(nil)
	_, statErr := os.Stat(install.AgentConfig)
	onKubernetes := statErr == nil && (file == "" || file == install.AgentConfig)
	if onKubernetes { // check the CRIU and runc that the node's agent uses
		file = install.AgentConfig
		if err := os.Setenv("PATH", shim.BinDir+":"+os.Getenv("PATH")); err != nil {
			return doctor.Config{}, "", err
		}
	}
	if file != "" {
		if config, err = configs.Load(file); err != nil {
			return doctor.Config{}, "", err
		}
	} else if _, err := os.Stat(unitConfig); err == nil {
		file = unitConfig
		if config, invalid = configs.Load(unitConfig); invalid != nil {
			config = configs.Default()
		}
	}
	settings := hostSettings(config)
	settings.File, settings.Wrong = file, invalid
	if settings.Kubernetes = onKubernetes; !onKubernetes {
		settings.Installer, settings.PatchedCRIU = "apt install runc conmon util-linux", installCRIU(packagedDeps)
	}
	askAgent(ctx, config.Socket, &settings)
	return settings, config.Socket, nil
}

// askAgent adds what only a running agent has measured. A host need not have one.
func askAgent(ctx context.Context, socket string, settings *doctor.Config) {
	if socket == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	client := api.NewClient(socket)
	defer client.Close()
	if s, err := client.GetStatus(ctx); err == nil {
		duration := func(ms float64) time.Duration { return time.Duration(ms) * time.Millisecond }
		settings.Lease, settings.SafeLease, settings.ServerRTT = duration(s.LeaseMS), duration(s.SafeLeaseMS), duration(s.ServerRTTms)
		settings.Trust, settings.ClockProblem = s.Trust, s.ClockProblem
	}
}

// hostSettings extracts the settings that the host checks depend on.
func hostSettings(c configs.Config) doctor.Config {
	return doctor.Config{
		StateDir: c.StateDir, RunDir: c.RunDir, Address: c.Address.Addr(), Overlay: c.Overlay.Backend, OverlayPort: c.Overlay.Port, InnerPort: c.Overlay.InnerPort,
		PodCIDR: c.PodCIDR, PodCIDR6: c.PodCIDR6, NodeCIDR: c.NodeCIDR, Systemd: c.CgroupDriver == configs.Systemd,
	}
}

// packagedDeps is where the drover package installs configs/deps.sh.
const packagedDeps = "/usr/lib/drover/deps.sh"

// installCRIU says how to get the patched CRIU: as a package, or compiled by the script if the drover package has installed that.
func installCRIU(script string) string {
	const install = "apt install ./drover-criu_*.deb # make deb builds it in drover's source tree; or compile it on this host: "
	if _, err := os.Stat(script); err != nil {
		return install + "configs/deps.sh criu, in that tree"
	}
	return install + script + " criu"
}

// presentReport writes the report, and returns an error if no pod can move to this host.
func presentReport(w io.Writer, report doctor.Report, output string) error {
	write := writeReport
	if ui.Structured(output) {
		write = func(w io.Writer, report doctor.Report) error { return ui.Encode(w, output, report) }
	}
	if err := write(w, report); err != nil {
		return fmt.Errorf("writing the report: %w", err)
	}
	if !report.Ready {
		return &api.Error{
			Code: api.FailedPrecondition,
			Why:  fmt.Sprintf("no pod can move to this host: %d of %d checks fail", report.Count(doctor.Fail), len(report.Findings)),
			Cure: "apply the fixes in the report, then run drover doctor again",
		}
	}
	return nil
}

// writeReport writes a table of all findings, then the explanation and fix of each failure and warning.
func writeReport(w io.Writer, report doctor.Report) error {
	rows := make([][]string, len(report.Findings))
	for i, f := range report.Findings {
		rows[i] = []string{f.Check, string(f.Level), f.Found}
	}
	if err := ui.Table(w, []string{"CHECK", "LEVEL", "FOUND"}, rows); err != nil {
		return err
	}
	for _, level := range []doctor.Level{doctor.Fail, doctor.Warn} {
		for _, f := range report.Findings {
			if f.Level != level {
				continue
			}
			fmt.Fprintf(w, "\n%s %s: %s\n", f.Level, f.Check, f.Why)
			if f.Cure != "" {
				fmt.Fprintf(w, "  %s\n", f.Cure)
			}
		}
	}
	_, err := fmt.Fprintf(w, "\n%d ok, %d warn, %d fail\n", report.Count(doctor.OK), report.Count(doctor.Warn), report.Count(doctor.Fail))
	return err
}
