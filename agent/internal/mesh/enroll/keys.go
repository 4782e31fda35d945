package enroll

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// syncTimeout is how long a request for keys waits for a current view.
const syncTimeout = 3 * time.Second

// share returns the keys that a node may have. Without a majority it still gives out the gossip key in use, because servers need
// that key to find each other.
func (e *Enroller) share(ctx context.Context, who requester, p state.KeyPurpose) (a transport.EnrolAnswer, err error) {
	if who.node == "" {
		return a, api.Errorf(api.PermissionDenied, "", "only nodes of the mesh get its keys")
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	a.Current = e.State.Sync(ctx) == nil
	keys := e.Identity().Keys(p)
	v := e.State.View() // read after the keys, so it has every removal that led to one of them
	if reason := v.Revoked(who.node, who.generation); reason != "" {
		return a, api.Errorf(api.PermissionDenied, "", "%s", reason)
	}
	holder := a.Current && v.HoldsKeys(who.node) && v.NodeKey(who.node) == who.key
	for i, k := range keys {
		if k.Unconfirmed && !a.Current || i > 0 && !slices.Contains(v.AcceptedKeys(p), k.ID()) {
			continue
		}
		if p == state.KeyCA && !holder {
			k.Secret = nil
		}
		if holder || p == state.KeyCA || p == state.KeyGossip {
			a.Keys = append(a.Keys, k)
		}
	}
	if len(a.Keys) == 0 {
		return a, api.Errorf(api.PermissionDenied, "", "the key %.40q is withheld: only servers may have it, or this node reaches no leader", string(p))
	}
	return a, nil
}

// signs reports whether a node's CA key is still of use. A plain node of a strict mesh doesn't get that of a new CA.
func signs(v state.View, node string) bool {
	return v.Rotation(state.KeyCA).Step == 0 || v.HoldsKeys(node)
}
