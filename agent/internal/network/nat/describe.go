package nat

import (
	"context"
	"fmt"
	"slices"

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
		if !n.Hidden(cidr) {
			relays++
		}
		if n.Server {
			servers++
		}
		i := slices.IndexFunc(status.Paths, func(p traversal.Path) bool { return p.Node == n.Name })
		if i < 0 || !n.Server || !n.Hidden(cidr) {
			continue
		}
		if status.Paths[i].Relay == "" {
			direct++
		} else {
			needed = status.Paths[i].Relay
		}
	}
	if own, _ := v.Node(self); !own.Server || needed == "" || relays > 1 || direct > servers/2 {
		return nil
	}
	return []string{fmt.Sprintf("node %s is the only relay between servers behind NAT, so the mesh has no quorum without it: add a second node with a public address", needed)}
}
