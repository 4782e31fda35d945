package metrics

import "context"

var (
	bgpSessions = gauge("drover_bgp_sessions", "This node's BGP sessions, by their state.", "state")
	bgpRoutes   = gauge("drover_bgp_routes", "Routes that this node announces, summed over its BGP sessions.")
)

func (from Sources) collectBGP(s scrape) {
	var established, down, routes float64
	for _, session := range from.BGP.Sessions(context.Background()) {
		established += oneIf(session.Established())
		down += oneIf(!session.Established())
		routes += float64(session.Routes)
	}
	s.add(bgpSessions, established, "established")
	s.add(bgpSessions, down, "down")
	s.add(bgpRoutes, routes)
}
