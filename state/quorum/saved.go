package quorum

import (
	"errors"

	"github.com/drover-mesh/drover/state"
)

// A plain node offers the state that it has saved in place of a snapshot, which could take longer than its lease. It uses that state
// only when a server has found it in the mesh's history.

func (f *follower) loadSaved() {
	if f.cfg.Server || f.cfg.Saved == nil {
		return
	}
	if v := f.cfg.Saved(); v.Latest() != "" {
		f.saved.Store(&v)
	}
}

// acceptSaved has a follower without a state continue from its saved one, if that is part of this history. It may still need a
// snapshot, but can hold a lease while that arrives.
func (t *feedSession) acceptSaved() error {
	saved := t.hello.Saved
	if t.at.Index > 0 || saved.Index == 0 || !t.machine.passed(saved) {
		return nil
	}
	t.at = saved
	return writeFrame(t.w, frameResume)
}

// resumeSaved installs the saved state.
func (f *follower) resumeSaved() error {
	saved := f.saved.Swap(nil)
	if saved == nil {
		return errors.New("another server has sent a state meanwhile")
	}
	f.log.Info("continuing from the saved state", "index", saved.Index())
	f.viewCache.publish(f.machine.set(state.NewAt(*saved)))
	return nil
}
