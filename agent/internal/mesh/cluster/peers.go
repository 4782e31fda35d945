package cluster

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// KnownPeers keeps the gossip addresses of the mesh's nodes in a file. A restarted node needs them: its configured contacts may
// be gone or unset, and the other nodes don't look for it.
type KnownPeers struct {
	addrs *Persisted[netip.AddrPort]
	log   *slog.Logger
}

// maxKnownPeersFile limits the size of the file.
const maxKnownPeersFile = 1 << 20 // bytes

// LoadKnownPeers reads the addresses that an earlier agent has saved at path.
func LoadKnownPeers(path string, log *slog.Logger) *KnownPeers {
	return &KnownPeers{LoadPersisted[netip.AddrPort](path, maxKnownPeersFile, "ignoring the saved addresses of other nodes", log), log}
}

// Addrs returns a copy of the addresses.
func (k *KnownPeers) Addrs() []netip.AddrPort { return slices.Clone(k.addrs.List()) }

// Run saves the addresses whenever the committed state changes, until ctx ends.
func (k *KnownPeers) Run(ctx context.Context, mesh State) {
	loop := task.Loop{Wake: task.On(mesh.Watch(ctx)), Failed: task.LogOnce(k.log.Warn, "could not save the addresses of other nodes")}
	loop.Run(ctx, func(context.Context) error { return k.save(mesh.View()) })
}

// save stores the addresses in v. It ignores a view without nodes, which an agent has just after its start.
func (k *KnownPeers) save(v state.View) error {
	var addrs []netip.AddrPort
	for _, n := range v.Nodes() {
		if n.Gossip.IsValid() {
			addrs = append(addrs, n.Gossip)
		}
	}
	if len(addrs) == 0 {
		return nil
	}
	return k.addrs.Save(addrs)
}
