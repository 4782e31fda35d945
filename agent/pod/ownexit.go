package pod

import (
	"context"
	"os/exec"
	"strings"
)

// ExitedOnItsOwn reports whether a container has ended by itself, for lack of memory, or by [Runtime.StopContainer]. It is false
// if the whole pod was stopped or killed, and if nobody saw the exit.
func (r *Runtime) ExitedOnItsOwn(uid string, c ContainerStatus) bool {
	return c.Phase == Exited && c.ExitCode >= 0 && !exists(r.container(uid, c.Name).stopped())
}

// markStopped records that a container ends with its pod. Its next start or restore clears the mark.
func (r *Runtime) markStopped(uid, container string) {
	_ = setMarker(r.container(uid, container).stopped(), true) // there is no directory if it has not run since the boot
}

// HostShutsDown reports whether systemd is stopping the host. It may then end containers before it ends the agent.
func HostShutsDown(ctx context.Context) bool {
	out, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // it fails in every state but one, and without systemd
	return strings.TrimSpace(string(out)) == "stopping"
}
