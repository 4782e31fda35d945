package standby

import (
	"errors"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// sweep removes standbys that are not the latest of a pod, nor on their way to be it.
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
	useless := func(of checkpoint.Checkpoint, waits time.Duration) bool {
		return waits > partialTimeout || !m.needed(v, of)
	}
	return errors.Join(m.Checkpoints.DropParts(useless), m.Checkpointer.SweepSavedChains(v), m.Replicas.Sweep(all))
}

func (m *Manager) needed(v state.View, c checkpoint.Checkpoint) bool {
	s, ok := v.Pod(c.Pod.Name)
	if !ok || s.UID != c.Pod.UID {
		return false
	}
	if s.Origin != nil && s.Origin.Checkpoint == c.Name && s.Node == m.Node.Name {
		waits, err := m.Owner.AwaitsStart(s)
		return waits || err != nil
	}
	if s.Standby == nil {
		return false
	}
	newer := s.Standby.Epoch != s.Epoch || c.Taken.After(s.Standby.Taken)
	return s.Standby.Checkpoint == c.Name || c.Pod.Epoch == s.Epoch && newer
}
