package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/drover-mesh/drover/internal/kube/install/host"
	"github.com/drover-mesh/drover/internal/kube/shim"
)

// errReported means that a process on the node has failed, and has written why to the log and the termination message.
var errReported = errors.New("a process on the node has failed")

const (
	// The pod restarts the agent itself, because a frozen pod can't wait for the kubelet's back-off.
	restartDelay = 200 * time.Millisecond
	// After maxFailures in a row, each within quickFailure of the start, the pod ends so that kubectl shows the reason.
	maxFailures  = 3
	quickFailure = 30 * time.Second
)

// supervise prepares the node, and then keeps the agent running until ctx ends.
func supervise(ctx context.Context, log *slog.Logger) error {
	if err := onNode(ctx, imageProgram(), "prepare"); err != nil {
		return err
	}
	for failures := 0; ; {
		started := time.Now()
		err := onNode(ctx, shim.BinDir+"/drover-node", "agent")
		if ctx.Err() != nil {
			return nil
		}
		exit, _ := errors.AsType[*exec.ExitError](err)
		if signalled := exit != nil && !exit.Exited(); err == nil || signalled || time.Since(started) > quickFailure {
			failures = 0
		} else if failures++; failures == maxFailures {
			return err
		}
		log.Warn("the agent has ended; starting it again", "err", err)
		if err := os.WriteFile(statusFile, []byte("the agent has ended; see its log"), 0o644); err != nil {
			log.Warn("could not write the status for the readiness probe", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(restartDelay):
		}
	}
}

// podRoot is where the node sees the pod's root directory, for as long as this process lives.
func podRoot() string { return fmt.Sprintf("/proc/%d/root", os.Getpid()) }

// imageProgram is where the node sees this program.
func imageProgram() string { return podRoot() + imageDir + "/drover-node" }

// onNode runs a command of drover-node on the node. When ctx ends, the command gets SIGTERM.
func onNode(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Args[0] = "drover-node"
	cmd.Env = append(os.Environ(), podRootEnv+"="+podRoot(), "PATH="+shim.BinDir+":"+host.Path, "DROVER_SOCKET=")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr // the processes that outlive the agent have logs of their own
	err := host.Run(cmd)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return errors.Join(errReported, err)
	}
	return err
}

// ready is the readiness probe. Its error appears in the pod's events.
func ready() error {
	problem, err := os.ReadFile(statusFile)
	switch {
	case err != nil:
		return errors.New("drover is being installed on the node")
	case len(problem) > 0:
		return errors.New(string(problem))
	}
	return nil
}
