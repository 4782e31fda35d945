// Command drover-node is the program of drover's DaemonSet. In the pod, it only supervises. It starts itself again in the node's
// namespaces and outside the pod's cgroup, to install drover there and to run the agent.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/kube/install/host"
)

// version is set by the build.
var version = "dev"

// The main thread can't exit, so it must never be the one that enters other namespaces; see cmd/drover.
func init() { runtime.LockOSThread() }

// Paths in the pod.
const (
	imageDir       = "/opt/drover/bin"
	systemDir      = "/opt/drover/run"
	settingsFile   = "/etc/drover/" + install.SettingsKey
	accountDir     = "/var/run/secrets/kubernetes.io/serviceaccount"
	statusFile     = "/status" // the node's problem; empty if it is ready
	terminationLog = "/dev/termination-log"
)

// podRootEnv tells a process on the node where the pod's root directory is.
const podRootEnv = "DROVER_POD_ROOT"

// podPath returns the path at which this process reaches a file of the pod.
func podPath(path string) string { return filepath.Join(os.Getenv(podRootEnv), path) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	err := run(ctx, os.Args[1:], slog.New(slog.NewTextHandler(os.Stderr, nil)))
	stop()
	if err == nil {
		return
	}
	if !errors.Is(err, errReported) {
		if e, ok := errors.AsType[*api.Error](err); ok {
			ui.WriteError(os.Stderr, *e)
		} else {
			fmt.Fprintln(os.Stderr, err)
		}
		if len(os.Args) > 1 && os.Args[1] != "ready" {
			_ = os.WriteFile(podPath(terminationLog), []byte(err.Error()), 0o644) // the log has it too
		}
	}
	os.Exit(1)
}

func run(ctx context.Context, args []string, log *slog.Logger) error {
	if len(args) == 0 {
		return errors.New("drover-node runs only in the pods of drover's chart; see docs/kubernetes/install.md")
	}
	if os.Getenv(podRootEnv) != "" {
		return runOnNode(ctx, args, log)
	}
	switch args[0] {
	case "run":
		return supervise(ctx, log)
	case "ready":
		return ready()
	case "uninstall":
		return uninstallHook(ctx)
	case install.Serve:
		return serve(ctx)
	case install.Dial:
		return dial(ctx, args[1:])
	case install.Follow:
		return follow(ctx, args[1:])
	}
	return onNode(ctx, imageProgram(), args...)
}

func runOnNode(ctx context.Context, args []string, log *slog.Logger) error {
	if err := host.LeavePod(); err != nil {
		return err
	}
	text, err := os.ReadFile(podPath(settingsFile))
	if err != nil {
		return err
	}
	settings, err := install.ParseSettings(text)
	if err != nil {
		return err
	}
	switch args[0] {
	case "prepare":
		return prepare(ctx, settings, log)
	case "agent":
		return runAgent(ctx, settings, log)
	}
	return runTask(ctx, args, settings, log)
}
