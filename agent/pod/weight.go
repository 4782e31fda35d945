package pod

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// setPodWeight sets the CPU weight of the pod's cgroup from its containers' total request. The weight that runc gives a
// container counts only within the pod. Call it after runc has created the cgroup.
func (r *Runtime) setPodWeight(ctx context.Context, s Spec) error {
	shares := shares(s.Manifest.Needs().CPU)
	if r.cgroups.driver == Systemd {
		slice := r.cgroups.slice(s.UID)
		out, err := exec.CommandContext(ctx, "systemctl", "set-property", "--runtime", slice, fmt.Sprintf("CPUWeight=%d", cgroup.Weight(shares))).CombinedOutput()
		if err != nil {
			return fmt.Errorf("setting the CPU weight of %s: %w: %s", slice, err, lastLine(string(out)))
		}
		return nil
	}
	if err := cgroup.At(r.cgroups.pod(s.UID)).SetShares(shares); err != nil {
		return fmt.Errorf("setting the pod's CPU weight: %w", err)
	}
	return nil
}
