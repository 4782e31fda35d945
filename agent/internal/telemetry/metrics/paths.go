package metrics

import "context"

var (
	tunnelPath   = gauge("drover_tunnel_path", "1 for the path from this node behind NAT to each peer.", "peer", "path", "relay", "reason")
	relayed      = counter("drover_relay_bytes_total", "Bytes that this node has relayed between other nodes.")
	relayDropped = counter("drover_relay_dropped_bytes_total", "Bytes that this node has not relayed, because of relayRate.")
)

func (from Sources) collectPaths(s scrape) {
	status, err := from.Paths(context.Background())
	if err != nil {
		return
	}
	for _, p := range status.Paths {
		s.add(tunnelPath, 1, p.Node, p.Kind(), p.Relay, p.Reason)
	}
	s.add(relayed, float64(status.Relayed))
	s.add(relayDropped, float64(status.Dropped))
}
