package route

import (
	"encoding/binary"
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

// keptTTL tells a pod's node that the sender has the connection's NAT. No other forwarded packet has it, whatever a client sends.
const keptTTL = 255

// anchorKeptClients makes replies return through the node that has translated a connection and left its source unchanged:
//
//	chain tell { type filter hook forward priority mangle
//	  ct mark KEPT iifname != "drover-vx" oifname "drover-vx" ip daddr PODS ip ttl set 255
//	}
//	chain learn { type filter hook prerouting priority mangle
//	  iifname "drover-vx" ip ttl 255 ip daddr PODS goto senders
//	}
//	chain senders { ether saddr MAC ct mark set PEER accept; ... }
//
// A map would not survive a saved ruleset: the library can't tell nft the byte order of its values.
func (f filter) anchorKeptClients(pods netip.Prefix, peers []netip.Addr) {
	const ttlOffset, checksumOffset = 8, 10
	toPods := nft.HeaderOf(pods.Addr()).Destination(expr.CmpOpEq, pods)
	f.Rule(f.Chain("tell", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle, 0),
		nft.Mark(conntrack.KeptClient), overlay(expr.CmpOpNeq), nft.Output(expr.CmpOpEq, Device), toPods, []expr.Any{
			&expr.Immediate{Register: 1, Data: []byte{keptTTL}},
			&expr.Payload{
				OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ttlOffset, Len: 1,
				CsumType: expr.CsumTypeInet, CsumOffset: checksumOffset,
			},
		})
	senders := f.Conn.AddChain(&nftables.Chain{Table: f.Table, Name: "senders"})
	f.Rule(f.Chain("learn", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityMangle, 0), overlay(expr.CmpOpEq), toPods, []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ttlOffset, Len: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{keptTTL}}, &expr.Verdict{Kind: expr.VerdictGoto, Chain: senders.Name},
	})
	for _, underlay := range peers {
		mac := vtepMAC(underlay)
		f.Rule(senders, []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: sourceMACOffset, Len: uint32(len(mac))},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: mac},
		}, nft.SetMark(binary.BigEndian.Uint32(underlay.AsSlice())), nft.Accept())
	}
}
