// Package service forwards connections to Services' addresses and node ports to their pods, with nftables on the host.
//
// A connection is translated once, on the node where it begins or enters the mesh. The endpoint keeps its address when it moves,
// and a client pod takes its conntrack entries along, so nothing here takes part in a move.
package service

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
)

// Table is the name of the nftables table.
const Table = "drover-services"

// checkInterval is how soon a dead node or a changed round trip takes effect. Neither causes a commit.
const checkInterval = 2 * time.Second

// Config describes the node that forwards.
type Config struct {
	Node    string
	State   follow.State
	Catalog *catalog.Cache
	Members func() []gossip.Member
	Lost    func(node string) bool          // takes the place of Members from [state.LevelWorkloads] on
	RTT     func(node string) time.Duration // zero if unknown
	NetNS   int                             // descriptor of the host's network namespace, or 0 for the process's
	Applied func(error)                     // if set, it gets the result of each change of the table
	Log     *slog.Logger
}

// New returns the loop that keeps the table up to date.
func New(c Config) *follow.Loop[Plan] {
	p, k := &planner{Config: c}, &kernel{netns: c.NetNS}
	apply := func(ctx context.Context, plan Plan) error {
		err := k.apply(ctx, plan)
		if c.Applied != nil {
			c.Applied(err)
		}
		return err
	}
	return &follow.Loop[Plan]{Name: "Services", State: c.State, Plan: p.plan, Apply: apply, Intact: k.intact, Every: checkInterval, Log: c.Log}
}

// A Plan is the desired content of the table. Without frontends there is no table.
type Plan struct {
	layout    layout
	nodes     []netip.Addr // the addresses of the nodes that have node ports
	frontends map[frontend]backends
}

// layout is what the fixed rules depend on.
type layout struct {
	self   netip.Addr
	pods   netip.Prefix
	ranges []netip.Prefix // of Services' addresses
}

// A frontend is what clients connect to. That of a node port has the unspecified address.
type frontend struct {
	addr     netip.Addr
	protocol uint8
	port     uint16
	outside  bool // only for clients that are neither pods nor nodes, and before its twin for all; the pod sees their address
}

type backends struct {
	usable    []netip.AddrPort // keep their UDP flows and their remembered clients
	preferred []netip.AddrPort // get new connections
	byClient  bool             // the client's address alone selects one
	affinity  affinity         // zero unless clients are remembered
}
