package source

import (
	"context"
	"net/netip"
	"time"

	"github.com/drover-mesh/drover/agent/internal/network/echo"
	"github.com/drover-mesh/drover/state"
)

// peerTimeout is how long a node that is down delays a move. It outlasts a round trip by satellite.
const peerTimeout = time.Second

// reachedPeers returns the nodes that carry a pod's connections, and that answer a probe. The others have a broken path already, or
// are too old to answer.
func (s *Source) reachedPeers(ctx context.Context, p state.Pod) (names []string, err error) {
	nodes, err := s.Flows.PeerNodes(p)
	if err != nil || len(nodes) == 0 {
		return nil, err
	}
	var addrs []netip.Addr
	for _, n := range nodes {
		addrs = append(addrs, n.Addr.Addr())
	}
	faults, err := echo.Probe(ctx, addrs, peerTimeout)
	for _, n := range nodes {
		if _, faulty := faults[n.Addr.Addr()]; !faulty {
			names = append(names, n.Name)
		}
	}
	return names, err
}
