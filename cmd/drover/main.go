// Command drover live-migrates stateful pods between sites. It is both a host's agent and the client that talks to agents.
package main

import (
	"context"
	"os"
	"os/signal"
	"runtime/debug"
	"time"

	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func main() {
	info, _ := debug.ReadBuildInfo()
	version = buildVersion(version, info)
	program, _ := os.Executable() // only a support bundle needs it, and says so if it is missing
	c := &cli{
		in:    os.Stdin,
		out:   os.Stdout,
		err:   os.Stderr,
		now:   time.Now,
		width: ui.TerminalWidth(os.Stdout),

		machine: realMachine{},
		program: program,
		notify: func(c chan<- os.Signal) func() {
			signal.Notify(c, interrupts()...)
			return func() { signal.Stop(c) }
		},
	}
	os.Exit(c.run(context.Background(), os.Args[1:]))
}
