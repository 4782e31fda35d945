package lab

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/drover-mesh/drover/test/bird"
)

// The AS numbers of the agents and of the outside host.
const (
	meshASN   = 64512
	routerASN = 64500
)

// bgpYAML is the part of an agent's configuration that makes the outside host its BGP peer.
func (l *Lab) bgpYAML() string {
	router, _ := l.Site(ClientSite) // every lab has it
	return fmt.Sprintf("bgp: {asn: %d, peers: [{address: %s, asn: %d}]}\n", meshASN, router.Address, routerASN)
}

// StartBIRD makes the outside host follow the agents' IPv4 routes, until the caller closes the router. Agents connect within
// seconds. With ignoreBackups it learns of a move only once the pod's owner has changed.
func (l *Lab) StartBIRD(ctx context.Context, ignoreBackups bool) (*bird.Router, error) {
	if !l.plan.BGP {
		return nil, errors.New("the lab was made without BGP")
	}
	filter := "all"
	if ignoreBackups {
		filter = "where bgp_origin = ORIGIN_IGP"
	}
	var protocols strings.Builder
	for _, s := range l.Sites() {
		// Sites have /32 addresses, so BIRD takes them for neighbors only by a route, which it calls multihop.
		fmt.Fprintf(&protocols, "protocol bgp '%s' { local as %d; neighbor %s as %d; multihop; passive; ipv4 { import %s; export none; }; }\n",
			s.Name, routerASN, s.Address, meshASN, filter)
	}
	return bird.Start(ctx, l.sitePath(ClientSite, "etc"), protocols.String(), func(argv ...string) *exec.Cmd {
		return l.Exec(context.WithoutCancel(ctx), ClientSite, append([]string{"env", "--chdir=/etc/drover"}, argv...)...)
	})
}
