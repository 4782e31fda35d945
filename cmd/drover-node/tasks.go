package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/drover-mesh/drover/agent"
	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/firewall"
	"github.com/drover-mesh/drover/internal/inodes"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/kube/install/admin"
	"github.com/drover-mesh/drover/internal/kube/install/host"
	"github.com/drover-mesh/drover/internal/kube/install/member"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// runTask runs one of the tasks in package install on the node, and prints its result.
func runTask(ctx context.Context, args []string, s install.Settings, log *slog.Logger) error {
	self := api.NewClient(configs.Assumed().Socket)
	defer self.Close()
	switch args[0] {
	case install.TaskCheck:
		return printResult(check(ctx, s, log), nil)
	case install.TaskSurvey:
		return printResult(member.Survey(ctx, self, s.Cluster.Name))
	case install.TaskLeave:
		return printResult(member.Leave(ctx, self, s.Cluster.Name, args[1:]))
	case install.TaskRemove:
		return printResult(remove(context.WithoutCancel(ctx), s, log))
	}
	return fmt.Errorf("drover-node has no command %q", args[0])
}

func printResult[Result doctor.Report | install.Survey | install.Notes](result Result, err error) error {
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// nodeConfig returns the configuration of the node's agent, or the defaults if it has never started.
func nodeConfig() (c configs.Config, file string) {
	c, err := configs.Load(install.AgentConfig)
	if err != nil {
		return configs.Assumed(), ""
	}
	return c, install.AgentConfig
}

// check runs the checks of drover doctor, and those of containerd and the CNI.
func check(ctx context.Context, s install.Settings, log *slog.Logger) doctor.Report {
	c, file := nodeConfig()
	report := doctor.Examine(ctx, doctor.Real{}, doctor.Config{
		Kubernetes: true, File: file, StateDir: c.StateDir, RunDir: c.RunDir, Address: c.Address.Addr(),
		Overlay: c.Overlay.Backend, OverlayPort: c.Overlay.Port, InnerPort: c.Overlay.InnerPort, PodCIDR: c.PodCIDR,
	})
	add := func(check, found, why string, err error) {
		f := doctor.Finding{Check: check, Level: doctor.OK, Found: found, Why: why}
		if err != nil {
			f.Level, f.Found, f.Cure = doctor.Fail, err.Error(), "delete the node's pod of the DaemonSet; the next one installs it again"
			report.Ready = false
		}
		if unfit, ok := errors.AsType[*install.UnfitError](err); ok {
			f.Found, f.Cure = unfit.Reason, unfit.Fix
		}
		report.Findings = append(report.Findings, f)
	}
	containerd, err := host.FindContainerd(s.Containerd, s.Cluster, log)
	if err == nil {
		err = containerd.CheckHandler(ctx)
	}
	add("containerd", "has the handler drover", "it runs the pods of the RuntimeClass through drover's wrapper", err)
	cni, err := host.LoadCNI(install.Dir)
	if err == nil {
		plugins, _ := cni.Plugins() // Check has the same error
		_, err = s.CNI.Judge(plugins)
	}
	if err == nil {
		file, err = cni.Check()
	}
	add("CNI", "drover-cni is last in "+file, "the plugin gives a moved pod its address", err)
	if movable := s.Cluster.MovableCIDR; movable.IsValid() {
		add("movable pods", "the firewall forwards "+movable.String(), "the CNI does not open it for their network", checkForwarding(movable))
	}
	return report
}

func checkForwarding(network netip.Prefix) error {
	v, err := firewall.Judge(network)
	if err != nil || !v.Certain {
		return err
	}
	return &install.UnfitError{Reason: fmt.Sprintf("%s drops packets forwarded for %s", v.Chain, network), Fix: "accept that network there, as a source and as a destination"}
}

// remove undoes all that drover has done to the node.
func remove(ctx context.Context, s install.Settings, log *slog.Logger) (result install.Notes, err error) {
	if _, err := os.Stat(plainConfig); err == nil { // the files are a plain agent's
		return result, host.RemoveCgroup()
	}
	cni, err := host.LoadCNI(install.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return result, err
	}
	if err == nil { // the record is written before either configuration is changed
		containerd, err := host.FindContainerd(s.Containerd, s.Cluster, log)
		if err != nil {
			return result, err
		}
		if err := errors.Join(cni.Unchain(), containerd.RemoveHandler(ctx)); err != nil {
			return result, err
		}
		if err := cni.RemovePlugin(); err != nil { // only now has containerd surely read the CNI's configuration again
			return result, err
		}
	}
	config, _ := nodeConfig()
	stateDir := config.StateDir
	config.StateDir = install.Dir // Reset empties this directory, and the real one holds users' data
	if err := agent.Reset(ctx, config, log); err != nil {
		return result, err
	}
	kept, err := host.Clear(stateDir, claimsDir)
	if kept {
		result.Notes = []string{claimsDir + " stays: it holds the data of PersistentVolumes that have moved here"}
	}
	images, _ := filepath.Glob(claimsDir + "/*/*") // the pattern is valid
	for _, dir := range images {
		if inodes.OnImage(dir) {
			result.Notes = append(result.Notes, fmt.Sprintf("to mount a volume again after a reboot, add to /etc/fstab: %s/files.ext4 %[1]s ext4 loop 0 0", dir))
		}
	}
	return result, errors.Join(err, system().Remove(), host.RemoveCgroup())
}

const claimsDir = shim.Dir + "/claims"

// uninstallHook is the Job that helm uninstall runs first.
func uninstallHook(ctx context.Context) error {
	in, err := admin.Find(ctx, restConfig(os.Getenv("API_SERVER")), os.Getenv("POD_NAMESPACE"))
	if err != nil {
		return err
	}
	in.Progress = func(text string) { fmt.Println(text) }
	notes, err := in.Uninstall(ctx, false)
	for _, note := range notes {
		fmt.Println(note)
	}
	return err
}
