package traversal

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// downAfter is how long a search lasts before a peer is reported as down.
const downAfter = 3 * time.Second

func (f *finder) report(now time.Time) (all []Path) {
	for _, p := range f.peers {
		out := Path{Node: p.Node, Direct: p.path.direct, RTT: p.rtt}
		out.Down = p.heard.IsZero() || p.heard.Before(p.searched) && now.Sub(p.searched) > downAfter
		if p.path.relay != nil {
			out.Relay, out.Reason = p.path.relay.Node, f.whyRelayed(p)
		}
		all = append(all, out)
	}
	slices.SortFunc(all, func(a, b Path) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// whyRelayed names what most likely keeps a direct path from working.
func (f *finder) whyRelayed(p *peer) string {
	sameVersion := slices.ContainsFunc(p.candidates, func(c netip.AddrPort) bool {
		return slices.ContainsFunc(f.own, func(a netip.AddrPort) bool { return a.Addr().Is4() == c.Addr().Is4() })
	})
	ours, theirs := len(f.own) > 0 && f.own[0].Port() != f.port, len(p.candidates) > 0 && p.candidates[0].Port() != p.Port
	switch {
	case len(p.candidates) > 0 && !sameVersion:
		return "they have no IP version in common"
	case !p.Hidden:
		return p.Node + " does not answer at its own address"
	case ours && theirs:
		return "both NATs change ports"
	case ours:
		return "the NAT of " + f.plan.Node + " changes ports"
	case theirs:
		return "the NAT of " + p.Node + " changes ports"
	}
	return "their routers let no direct packet through"
}
