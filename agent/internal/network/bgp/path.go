package bgp

import (
	"net/netip"

	"github.com/osrg/gobgp/v4/pkg/apiutil"
	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/drover-mesh/drover/configs"
)

// pathTo builds a route. GoBGP replaces its unspecified next hop with each session's local address.
func pathTo(prefix netip.Prefix, rank rank, communities []configs.Community) (*apiutil.Path, error) {
	family, self := packet.RF_IPv4_UC, netip.IPv4Unspecified()
	if prefix.Addr().Is6() {
		family, self = packet.RF_IPv6_UC, netip.IPv6Unspecified()
	}
	nlri, err := packet.NewIPAddrPrefix(prefix)
	if err != nil {
		return nil, err
	}
	nextHop, err := packet.NewPathAttributeMpReachNLRI(family, []packet.PathNLRI{{NLRI: nlri}}, self)
	if err != nil {
		return nil, err
	}
	// Unlike the MED, the origin is passed on and compared between different ASes. Unlike a longer AS path, it works in iBGP.
	origin := packet.BGP_ORIGIN_ATTR_TYPE_IGP
	if rank == backup {
		origin = packet.BGP_ORIGIN_ATTR_TYPE_INCOMPLETE
	}
	attributes := append(communityAttributes(communities), nextHop, packet.NewPathAttributeOrigin(origin), packet.NewPathAttributeMultiExitDisc(uint32(rank)))
	return &apiutil.Path{Family: family, Nlri: nlri, Attrs: attributes}, nil
}

func communityAttributes(communities []configs.Community) (attributes []packet.PathAttributeInterface) {
	var (
		standard []uint32
		large    []*packet.LargeCommunity
	)
	for _, c := range communities {
		switch n := c.Numbers(); len(n) {
		case 2:
			standard = append(standard, n[0]<<16|n[1])
		case 3:
			large = append(large, packet.NewLargeCommunity(n[0], n[1], n[2]))
		}
	}
	if standard != nil {
		attributes = append(attributes, packet.NewPathAttributeCommunities(standard))
	}
	if large != nil {
		attributes = append(attributes, packet.NewPathAttributeLargeCommunities(large))
	}
	return attributes
}
