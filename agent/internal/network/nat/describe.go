package nat

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
)

// Relayed describes this node's relayed paths, by the peer. Only a hidden node knows of any.
func Relayed(ctx context.Context, paths traversal.Reporter) map[string]string {
	status, _ := paths(ctx) // Problems reports a process that does not answer
	all := map[string]string{}
	for _, p := range status.Paths {
		if p.Kind() == traversal.Relayed {
			all[p.Node] = fmt.Sprintf("relayed by %s, because %s", p.Relay, p.Reason)
		}
	}
	return all
}

// Problems describes a process that does not run, and a quorum that one relay's loss would end.
func Problems(ctx context.Context, paths traversal.Reporter, v state.View, self string) []string {
	status, err := paths(ctx)
	if err != nil {
		return []string{err.Error()}
	}
	cidr, servers, relays, direct, needed := v.Network().NodeCIDR, 0, 0, 1, ""
	for _, n := range v.Nodes() {
		if n.Server {
			servers++
		}
		i := slices.IndexFunc(status.Paths, func(p traversal.Path) bool { return p.Node == n.Name })
		switch {
		case i < 0:
		case !n.Hidden(cidr):
			if status.Paths[i].Kind() == traversal.Direct {
				relays++
			}
		case !n.Server:
		case status.Paths[i].Relay == "":
			direct++
		default:
			needed = status.Paths[i].Relay
		}
	}
	if own, _ := v.Node(self); !own.Server || needed == "" || relays > 1 || direct > servers/2 {
		return nil
	}
	return []string{fmt.Sprintf("node %s is the only relay between servers behind NAT, so the mesh has no quorum without it: add a second node with a public address", needed)}
}

// Problem says why a node that is cut off from the mesh has no tunnel to it, or returns "".
func (x Exchange) Problem() string {
	x.mu.Lock()
	l := x.list()
	x.mu.Unlock()
	if !x.Agent.Tunnelled() || x.current() && !x.Detached() {
		return ""
	}
	var silent []string
	for _, name := range l.relays() {
		if x.Tunnels.Working(name) {
			return ""
		}
		n, _ := l.find(name)
		silent = append(silent, name+" at "+cmp.Or(strings.Join(n.Endpoints, ", "), n.Addr.Addr().String()))
	}
	switch port := x.Agent.Overlay.Port; {
	case len(silent) > 0:
		return fmt.Sprintf("no tunnel works, to node %s: check that node's public address, and open UDP %d to %d there",
			strings.Join(silent, " or "), port, x.Tunnels.RelayPort())
	case len(l.Nodes) == 0 && len(x.Agent.JoinEndpoints) > 0:
		return "no node has answered at " + strings.Join(x.Agent.JoinEndpoints, ", ") + ": check joinEndpoints in this node's configuration"
	}
	return ""
}
