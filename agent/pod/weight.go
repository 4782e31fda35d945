package pod

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
)

// weigh gives the pod's cgroup the share of the processors that its containers request together, against the other pods: what
// runc gives a container counts within the pod alone. It is for when runc has made that cgroup.
func (r *Runtime) weigh(ctx context.Context, s Spec) error {
	shares := shares(s.Manifest.Needs().CPU)
	if r.cgroups.driver == Systemd {
		slice := r.cgroups.slice(s.UID)
		out, err := exec.CommandContext(ctx, "systemctl", "set-property", "--runtime", slice, fmt.Sprintf("CPUWeight=%d", cgroup.Weight(shares))).CombinedOutput()
		if err != nil {
			return fmt.Errorf("weighing %s: %w: %s", slice, err, lastLine(string(out)))
		}
		return nil
	}
	if err := cgroup.At(r.cgroups.pod(s.UID)).SetShares(shares); err != nil {
		return fmt.Errorf("weighing the pod's cgroup: %w", err)
	}
	return nil
}
