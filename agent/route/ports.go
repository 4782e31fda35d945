package route

import (
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// keepPorts adds these rules to a chain for source NAT, where MATCH stands for the given expressions:
//
//	iifname "drover-vx" meta l4proto tcp MATCH snat to ip saddr : tcp sport
//	tcp flags & syn == 0 MATCH snat to ip saddr : tcp sport
//
// If another entry has the tuple of a new one, the kernel picks another source port, even without a NAT rule. That is right only
// for a SYN on the client's node, whose entry moves with the client. Elsewhere it leads to a reset, at once or at the next move. With
// a fixed port the kernel drops the segment instead, and TCP retransmits it.
func (f filter) keepPorts(chain *nftables.Chain, ip nft.Header, match ...[]expr.Any) {
	keep := append(slices.Concat(match...),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ip.SourceOffset, Len: ip.AddrSize},
		&expr.Payload{DestRegister: 2, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 2},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: ip.NFProto, RegAddrMin: 1, RegProtoMin: 2},
	)
	f.Rule(chain, overlay(expr.CmpOpEq), nft.Protocol(unix.IPPROTO_TCP), keep)
	f.Rule(chain, continuesTCP(), keep)
}

// remapOnce adds this chain, where FROMPOD stands for the given expressions:
//
//	chain remapped { type filter hook postrouting priority srcnat + 30
//	  iifname "drover-vx" meta l4proto tcp FROMPOD ct direction original ct status snat ct status ! dnat drop
//	}
//
// A remapped port is for the packets of a pod on this node. A packet from the overlay is translated already, so if it matches such
// an entry around a move, it belongs to another connection: one from the same port to the same backend, through a Service.
func (f filter) remapOnce(fromPod ...[]expr.Any) {
	chain := f.Chain("remapped", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, -30)
	f.Rule(chain, overlay(expr.CmpOpEq), nft.Protocol(unix.IPPROTO_TCP), slices.Concat(fromPod...), original(),
		nft.Status(nft.StatusSNAT, expr.CmpOpNeq), nft.Status(nft.StatusDNAT, expr.CmpOpEq), nft.Drop())
}
