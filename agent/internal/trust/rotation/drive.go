package rotation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// mayDrive reports whether a node may generate a key. Gossip needs no CA key, which a mesh may keep offline.
func mayDrive(v state.View, n state.Node, p state.KeyPurpose) bool {
	if p == state.KeyGossip {
		return n.Server
	}
	return v.HoldsKeys(n.Name)
}

// drives reports whether this is the first live node that may drive. If two think so, the state takes each step only once.
func (r *Rotator) drives(v state.View, p state.KeyPurpose) bool {
	notReady := r.Readiness()
	live := places(v, func(n state.Node) bool { return mayDrive(v, n, p) && notReady(n.Name) == "" })
	return len(live) > 0 && len(r.Transport.Identity().Keys(p)) > 0 && live[0].Node == r.Transport.Node()
}

// waitingFor returns the nodes that hold up the current phase. A node that is down can fetch a gossip key later. But it would be
// locked out by a new CA, and might be the last server left to decrypt Secrets.
func (r *Rotator) waitingFor(v state.View, p state.KeyPurpose) (nodes []string) {
	rotation, notReady := v.Rotation(p), r.Readiness()
	if rotation.Phase == state.RotationIdle {
		return nil
	}
	for _, n := range v.Nodes() {
		if needs(v, n.Name, p) && !slices.Contains(rotation.Done, n.Name) && (p != state.KeyGossip || notReady(n.Name) == "") {
			nodes = append(nodes, n.Name)
		}
	}
	for _, e := range v.Enrolments() {
		if _, started := v.Node(e.Node); p == state.KeyCA && !started && !e.Removed {
			nodes = append(nodes, e.Node)
		}
	}
	return nodes
}

// gossipTimeout limits a phase of the gossip key, so that one node can't keep a removed one in the gossip.
const gossipTimeout = time.Minute

// waits reports whether the current phase has to go on.
func (r *Rotator) waits(v state.View, p state.KeyPurpose) bool {
	if step := v.Rotation(state.KeyGossip).Step; step != r.gossipStep {
		r.gossipStep, r.gossipSince = step, time.Now()
	}
	return len(r.waitingFor(v, p)) > 0 && (p != state.KeyGossip || time.Since(r.gossipSince) < gossipTimeout)
}

// advance begins the next phase if it is time. missing is why this node lacks the keys of the current one, or nil.
func (r *Rotator) advance(ctx context.Context, v state.View, p state.KeyPurpose, missing error) error {
	rotation := v.Rotation(p)
	// A new key that nobody uses yet is replaced if its server is gone, or if a node that may have it was removed.
	unused := rotation.Phase == state.RotationDistribute && r.Transport.Identity().Keys(p)[0].ID() == rotation.Old
	startOver := errors.Is(missing, errKeyLost) || unused && (missing != nil || rotation.Due)
	if !rotation.Busy() || !startOver && (missing != nil || r.waits(v, p)) {
		return nil
	}
	if p == state.KeyCA && rotation.Phase == state.RotationIdle && v.Rotation(state.KeySecrets).Busy() {
		return nil // Secrets may still depend on the CA key
	}
	if p == state.KeySecrets && !startOver {
		if err := r.Reseal(ctx); err != nil {
			return err
		}
	}
	next := state.AdvanceRotation{Purpose: p, Step: rotation.Step}
	if startOver || rotation.Phase == state.RotationIdle {
		id := r.Transport.Identity()
		key, err := id.NewKey(p)
		if err != nil {
			return err
		}
		keys := id.Keys(p)
		if err := r.store(append(keys[:min(len(keys), 2)], key)); err != nil { // drops those of failed attempts
			return err
		}
		next.Old, next.New = r.Transport.Identity().Keys(p)[0].ID(), key.ID()
		r.Log.Info("rotating a key", "key", p)
	}
	return r.commit(ctx, next)
}
