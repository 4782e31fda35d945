package rotation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// The limits of the backoff between attempts to catch up.
const (
	minCatchUp = 2 * time.Second
	maxCatchUp = 16 * time.Second
)

// maxContacts limits the plain nodes that one attempt asks. When the servers are lost, all nodes make attempts at once.
const maxContacts = 8

// runCatchUp asks for the gossip key whenever gossip shows no majority of servers. A node that has missed a rotation can't learn
// of it from the committed state, because it finds the servers through gossip.
func (r *Rotator) runCatchUp(ctx context.Context) {
	wait, failed := minCatchUp, task.LogOnce(r.Log.Warn, "could not store the mesh's gossip key")
	task.Sleep(ctx, wait) // gossip knows no node yet
	task.Loop{Every: maxCatchUp}.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) {
		if r.seesMajority() {
			wait = minCatchUp
		} else {
			failed.Note(ctx, r.catchUp(ctx))
			wait = min(2*wait, maxCatchUp) // also without an error: no node may have answered
		}
		return wait, nil
	})
}

func (r *Rotator) seesMajority() bool {
	servers, notReady, live := r.Servers.List(), r.Readiness(), 0
	if len(servers) == 0 { // a new node, or a mesh below the feature level for rotation
		servers = places(r.Proposer.View(), func(n state.Node) bool { return n.Server })
	}
	for _, s := range servers {
		if notReady(s.Node) == "" {
			live++
		}
	}
	return 2*live > len(servers)
}

// catchUp takes the gossip key of a node that reaches a majority, or else a newer one. The former can be an older key, after a
// backup was restored. Servers are asked first, and ask only each other, because a plain node may lie.
func (r *Rotator) catchUp(ctx context.Context) error {
	asked := slices.Clone(r.Servers.List())
	server := slices.ContainsFunc(asked, func(p transport.Place) bool { return p.Node == r.Transport.Node() })
	contacts := r.Contacts()
	for _, i := range rand.Perm(len(contacts))[:min(len(contacts), maxContacts)] {
		addr := contacts[i]
		if !server && !slices.ContainsFunc(asked, func(p transport.Place) bool { return p.Addr == addr }) {
			asked = append(asked, transport.Place{Addr: addr})
		}
	}
	for _, at := range asked {
		if at.Addr == r.Transport.Addr() {
			continue
		}
		answer, err := r.Transport.AskKeys(ctx, at, state.KeyGossip)
		if err != nil || len(answer.Keys) == 0 {
			r.Log.Debug("got no gossip key", "from", at.Addr, "err", err)
			continue
		}
		mine, theirs := r.Transport.Identity().Keys(state.KeyGossip)[0], answer.Keys[0]
		if theirs.ID() != mine.ID() && (answer.Current || theirs.Step > mine.Step) {
			r.Log.Info("taking the gossip key that this node has missed", "from", at.Addr)
			for i := range answer.Keys {
				answer.Keys[i].Unconfirmed = true
			}
			return r.store(answer.Keys)
		}
		if answer.Current && at.Node != "" {
			break
		}
	}
	return nil
}
