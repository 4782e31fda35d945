// Command kubectl-drover is the kubectl plugin: it moves pods by creating Migrations, and manages drover on a cluster.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// version is set by the linker (-X main.version=...).
var version = "unknown"

func main() {
	// The libraries would log errors that they also return, in the middle of the progress.
	klog.SetLogger(logr.Discard())
	ctrllog.SetLogger(logr.Discard())
	interrupts := make(chan os.Signal, 2)
	signal.Notify(interrupts, os.Interrupt, syscall.SIGTERM)
	c := &cli{in: os.Stdin, out: ui.Escaping(os.Stdout), err: ui.Escaping(os.Stderr), width: ui.TerminalWidth(os.Stdout), interrupts: interrupts}
	os.Exit(c.run(context.Background(), os.Args[1:]))
}
