package route

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// keepClients exempts the connections with the mark [conntrack.KeptClient] from all source NAT, and lets their replies out:
//
//	chain kept { type nat hook postrouting priority srcnat - 3
//	  ct mark KEPT ip daddr PODS snat to ip saddr
//	}
//	chain answers {
//	  ct mark KEPT ip saddr PODS accept
//	}
func (f filter) keepClients(answers *nftables.Chain, networks []netip.Prefix) {
	chain := f.Chain("kept", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, 3)
	for _, pods := range networks {
		ip := nft.HeaderOf(pods.Addr())
		f.Rule(chain, nft.Mark(conntrack.KeptClient), ip.Family(), ip.Destination(expr.CmpOpEq, pods), []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ip.SourceOffset, Len: ip.AddrSize},
			&expr.NAT{Type: expr.NATTypeSourceNAT, Family: ip.NFProto, RegAddrMin: 1},
		})
		f.Rule(answers, nft.Mark(conntrack.KeptClient), ip.Family(), ip.Source(expr.CmpOpEq, pods), nft.Accept())
	}
}
