package standby

import (
	"errors"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// sweep removes the standbys that are no longer needed, with their partial transfers, saved chains and replicas.
func (m *Manager) sweep(v state.View) error {
	all, err := m.Checkpoints.List()
	if err != nil {
		return err
	}
	for _, c := range all {
		if !c.Standby || m.needed(v, c) {
			continue
		}
		if err := m.Checkpoints.Remove(c.Name); err != nil && !errors.Is(err, checkpoint.ErrNotFound) {
			return err
		}
	}
	unwanted := func(of checkpoint.Checkpoint, waiting time.Duration) bool {
		return waiting > partialTimeout || !m.needed(v, of)
	}
	return errors.Join(m.Checkpoints.DropParts(unwanted), m.Checkpointer.SweepSavedChains(v), m.Replicas.Sweep(all))
}

// needed reports whether c is a pod's committed standby, is about to become it, is being restored, or has volumes that outlive the pod.
func (m *Manager) needed(v state.View, c checkpoint.Checkpoint) bool {
	pod, ok := v.Pod(c.Pod.Name)
	if !ok || pod.UID != c.Pod.UID {
		return slices.ContainsFunc(v.CopiesAt(m.Node.Name), func(s state.Copy) bool {
			return s.Pending && s.Standby != nil && s.Standby.Checkpoint == c.Name
		})
	}
	if pod.Origin != nil && pod.Origin.Checkpoint == c.Name && pod.Node == m.Node.Name {
		waiting, err := m.Owner.AwaitsStart(pod)
		return waiting || err != nil
	}
	if pod.Standby == nil {
		return false
	}
	newer := pod.Standby.Epoch != pod.Epoch || c.Taken.After(pod.Standby.Taken)
	return pod.Standby.Checkpoint == c.Name || c.Pod.Epoch == pod.Epoch && newer
}
