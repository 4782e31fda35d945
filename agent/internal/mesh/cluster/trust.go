package cluster

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// maxServersFile limits the size of the saved list of servers.
const maxServersFile = 1 << 20 // bytes

// Trust knows whether the mesh is strict, and who its servers are. It keeps both in a file, because a node that has just started
// has no state, and must not take it from a plain node.
type Trust struct {
	saved   *Persisted[transport.Server] // empty in an open mesh
	log     *slog.Logger
	view    func() state.View
	current atomic.Bool // the view is at least as new as the file
}

// LoadTrust reads what the join or an earlier agent has saved in an identity directory. view returns the committed state.
func LoadTrust(identity string, view func() state.View, log *slog.Logger) *Trust {
	const warning = "ignoring the saved list of servers: this node trusts all others until it has the mesh's state"
	saved := LoadPersisted[transport.Server](filepath.Join(identity, transport.ServersFile), maxServersFile, warning, log)
	return &Trust{saved: saved, view: view, log: log}
}

// View returns the committed state, which is empty at first.
func (t *Trust) View() state.View { return t.view() }

// remembered returns the saved servers, until the view replaces them.
func (t *Trust) remembered() []transport.Server {
	if t.current.Load() {
		return nil
	}
	return t.saved.List()
}

// Strict reports whether the mesh is strict.
func (t *Trust) Strict() bool { return len(t.remembered()) > 0 || t.View().Strict() }

// IsServer reports whether a node is a server.
func (t *Trust) IsServer(node string) bool {
	return slices.ContainsFunc(t.remembered(), func(s transport.Server) bool { return s.Name == node }) || isServer(t.View(), node)
}

// Trusts reports whether a node may do everything: it is a server, or the mesh is open.
func (t *Trust) Trusts(node string) bool { return !t.Strict() || t.IsServer(node) }

// Registered returns the committed address of a node of a strict mesh, or the zero value. Any node can gossip a false one.
func (t *Trust) Registered(node string) netip.AddrPort {
	for _, s := range t.remembered() {
		if s.Name == node {
			return s.Addr
		}
	}
	if n, _ := t.View().Node(node); t.Strict() {
		return n.Addr
	}
	return netip.AddrPort{}
}

// Persist saves the servers whenever the committed state changes, until ctx ends. It starts when current is closed, because
// until then the view may be older than the file.
func (t *Trust) Persist(ctx context.Context, mesh State, current <-chan struct{}) {
	select {
	case <-ctx.Done():
		return
	case <-current:
	}
	t.current.Store(true)
	loop := task.Loop{Wake: task.On(mesh.Watch(ctx)), Failed: task.LogOnce(t.log.Warn, "could not save the list of servers")}
	loop.Run(ctx, func(context.Context) error { return t.saved.Save(TrustedServers(mesh.View())) })
}

// TrustedServers returns the servers of a strict mesh, and none for an open one.
func TrustedServers(v state.View) (servers []transport.Server) {
	if !v.Strict() {
		return nil
	}
	for _, n := range v.Nodes() {
		if isServer(v, n.Name) {
			servers = append(servers, transport.Server{Name: n.Name, Addr: n.Addr})
		}
	}
	return servers
}

// isServer includes a node that was admitted as a server, since it has the CA key even before it registers.
func isServer(v state.View, node string) bool {
	n, _ := v.Node(node)
	e, _ := v.Enrolment(node)
	return n.Server || e.Server && !e.Removed
}

// TrustOf returns the value of [api.Status.Trust].
func TrustOf(v state.View) string {
	switch {
	case v.Strict():
		return api.TrustStrict
	case v.PodCIDR().IsValid():
		return api.TrustOpen
	}
	return ""
}
