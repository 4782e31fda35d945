package pod

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// Whole returns the freezer of the pod-level cgroup, the parent of the containers' cgroups. It creates the cgroup if
// needed, so that the pod can be fenced before its first container starts.
func (r *Runtime) Whole(ctx context.Context, uid string) (Freezer, error) {
	f := newFreezer(r.cgroups.pod(uid))
	if exists(f.Path()) {
		return f, nil
	}
	if r.cgroups.driver == Systemd && cgroup.Unified(cgroup.Root) { // systemd deletes a slice's cgroup that it did not create
		slice := r.cgroups.slice(uid)
		if out, err := exec.CommandContext(ctx, "systemctl", "start", slice).CombinedOutput(); err != nil {
			return f, fmt.Errorf("creating the cgroup of pod %s: systemctl start %s: %w: %s", uid, slice, err, lastLine(string(out)))
		}
	}
	if err := os.MkdirAll(f.Path(), 0o755); err != nil {
		return f, fmt.Errorf("creating the cgroup of pod %s: %w", uid, err)
	}
	return f, nil
}

// WholeFrozen reports whether the pod-level cgroup is frozen, regardless of the containers' own freezers. It returns
// false for a pod without a cgroup.
func (r *Runtime) WholeFrozen(uid string) (bool, error) {
	frozen, err := newFreezer(r.cgroups.pod(uid)).Frozen()
	if cgroup.Gone(err) {
		return false, nil
	}
	return frozen, err
}

// Apart returns a command prefix that execs the rest of the command line detached from the agent, so that it outlives
// the agent. With the systemd driver, properties are set on its unit; see systemd.directives(7).
func (r *Runtime) Apart(properties ...string) []string {
	command := r.cgroups.detachPrefix()
	if r.cgroups.driver != Systemd {
		return command
	}
	end := len(command) - 1 // "--"
	command = slices.Clone(command[:end])
	for _, p := range properties {
		command = append(command, "--property="+p)
	}
	return append(command, "--")
}
