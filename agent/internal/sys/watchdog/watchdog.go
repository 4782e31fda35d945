// Package watchdog tells systemd that the agent still works, so that systemd restarts one that hangs. See WatchdogSec= in
// systemd.service(5).
package watchdog

import (
	"context"
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
)

// checksPerTimeout leaves room for a few slow or failed checks on a busy host.
const checksPerTimeout = 6

// Run notifies systemd after each check that passes, until ctx ends. It returns at once if the unit has no watchdog. check must
// not depend on other nodes, because a restart does not bring them back.
func Run(ctx context.Context, check func(context.Context) error, log *slog.Logger) {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Error("reading the settings of systemd's watchdog", "err", err)
	}
	if timeout == 0 {
		return
	}
	for task.Sleep(ctx, timeout/checksPerTimeout) {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := check(attempt)
		cancel()
		if err == nil {
			_, err = daemon.SdNotify(false, daemon.SdNotifyWatchdog)
		}
		if err != nil && ctx.Err() == nil {
			log.Warn("the agent's health check failed; systemd restarts the agent if this lasts", "timeout", timeout, "err", err)
		}
	}
}

// StatusCheck returns a check that passes while the agent at socket answers drover status. That takes the locks of its main
// components, and asks no other node.
func StatusCheck(socket string) func(context.Context) error {
	return func(ctx context.Context) error {
		client := api.NewClient(socket)
		defer client.Close()
		_, err := client.GetStatus(ctx)
		return err
	}
}
