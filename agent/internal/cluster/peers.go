package cluster

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/state"
)

// KnownPeers are the gossip addresses of the mesh's nodes, kept in a file: when this node comes back, those that its
// configuration names may be long gone, or none was ever named, and the others have no reason to look for it.
type KnownPeers struct {
	addrs *Persisted[netip.AddrPort]
	log   *slog.Logger
}

// maxKnownPeersFile bounds the file.
const maxKnownPeersFile = 1 << 20 // bytes

func LoadKnownPeers(path string, log *slog.Logger) *KnownPeers {
	return &KnownPeers{LoadPersisted[netip.AddrPort](path, maxKnownPeersFile, "forgot where the other nodes are", log), log}
}

// Addrs returns the addresses. The slice is the caller's.
func (a *KnownPeers) Addrs() []netip.AddrPort { return slices.Clone(a.addrs.List()) }

// Run notes the nodes of the committed state as it changes, until ctx ends.
func (a *KnownPeers) Run(ctx context.Context, l State) {
	for changed := l.Watch(ctx); ; {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			if err := a.save(l.View()); err != nil {
				a.log.Warn("noting where the other nodes are", "err", err)
			}
		}
	}
}

// save keeps the addresses of a state. One that knows no nodes is that of an agent which has heard nothing yet.
func (a *KnownPeers) save(v state.View) error {
	var addrs []netip.AddrPort
	for _, n := range v.Nodes() {
		if n.Gossip.IsValid() {
			addrs = append(addrs, n.Gossip)
		}
	}
	if len(addrs) == 0 {
		return nil
	}
	return a.addrs.Save(addrs)
}
