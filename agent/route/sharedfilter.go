package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/internal/netmap"
)

// This file has the packet filter of "Clusters with the same network" in DESIGN.md. In its rules, FIXED and MOVABLE are a node's
// parts of the two networks, and ALIAS is the address in MOVABLE that has the host bits of the packet's source.

func comesFrom(network netip.Prefix) []expr.Any {
	return nft.HeaderOf(network.Addr()).Source(expr.CmpOpEq, network)
}

func goesTo(network netip.Prefix) []expr.Any {
	return nft.HeaderOf(network.Addr()).Destination(expr.CmpOpEq, network)
}

// mappedSource loads the address in a network that has the host bits of the packet's source.
func mappedSource(to netip.Prefix) []expr.Any {
	return []expr.Any{loadAddress(ipv4Source), &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: netmap.HostMask(to), Xor: to.Addr().AsSlice()}}
}

// mapSource changes the packet's source to that address, unknown to connection tracking.
func mapSource(to netip.Prefix) []expr.Any {
	const checksumOffset = 10
	return append(mappedSource(to), &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ipv4Source, Len: 4,
		CsumType: expr.CsumTypeInet, CsumOffset: checksumOffset, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR,
	})
}

// sentByOneOf adds a set of nodes, and returns the match for their frames on the overlay.
func (f filter) sentByOneOf(name string, nodes []sharingNode) ([]expr.Any, error) {
	set := &nftables.Set{Table: f.Table, Name: name, KeyType: nftables.TypeEtherAddr}
	var macs []nftables.SetElement
	for _, n := range nodes {
		macs = append(macs, nftables.SetElement{Key: vtepMAC(n.underlay)})
	}
	err := f.Conn.AddSet(set, macs)
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFTYPE, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.NativeEndian.AppendUint16(nil, unix.ARPHRD_ETHER)},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: sourceMACOffset, Len: set.KeyType.Bytes},
		&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID},
	}, err
}

// sourceMACOffset is where an Ethernet header has the sender's address.
const sourceMACOffset = 6

// addStrangers handles the packets that other clusters' fixed pods send without an alias. The last two chains have rules for each of
// those clusters' nodes:
//
//	chain again { iifname "drover-vx" ip saddr @fixed ether saddr @strangers accept }
//	chain strangers { type filter hook forward priority mangle
//	  iifname "drover-vx" oifname "drv*" ct state new ip saddr @fixed goto disguise
//	}
//	chain checked { type filter hook postrouting priority srcnat - 3
//	  iifname "drover-vx" oifname "drv*" ct state new ct mark != 0 goto reveal
//	}
//	chain disguise {
//	  ip saddr FIXED ether saddr @CLUSTER ct status ! confirmed ct mark set NODE
//	  ip saddr FIXED ct mark NODE ip saddr set ALIAS accept
//	}
//	chain reveal { ip saddr MOVABLE ct mark NODE ip saddr set THE ADDRESS IN FIXED accept }
//
// The first rule keeps such a packet from being taken for one of this node that returns. The mark leads the replies back. Between
// "disguise" and "reveal" lie the hooks of policy enforcers, which would take the sender for its twin in this cluster.
func (f filter) addStrangers(again *nftables.Chain, strangers []sharingNode) error {
	if len(strangers) == 0 {
		return nil
	}
	const confirmed = 1 << 3 // IPS_CONFIRMED
	fixed, err1 := f.networks("fixed", outermost(fixedNetworks(strangers...)))
	foreign, err2 := f.sentByOneOf("strangers", strangers)
	f.Rule(again, overlay(expr.CmpOpEq), addressIn(ipv4Source, fixed), foreign, nft.Accept())

	disguise, reveal := f.Conn.AddChain(&nftables.Chain{Name: "disguise", Table: f.Table}), f.Conn.AddChain(&nftables.Chain{Name: "reveal", Table: f.Table})
	opens := slices.Concat(overlay(expr.CmpOpEq), leavesBy(expr.CmpOpEq, []byte(vethPrefix)), nft.Tracked(expr.CtKeySTATE, expr.CtStateBitNEW, expr.CmpOpNeq))
	marked := []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: word(0)}}
	f.Rule(f.Chain("strangers", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityMangle, 0), opens, addressIn(ipv4Source, fixed), nft.GoTo(disguise))
	f.Rule(f.Chain("checked", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, 3), opens, marked, nft.GoTo(reveal))

	errs, byCluster := []error{err1, err2}, map[string][]expr.Any{}
	for _, n := range strangers {
		if byCluster[n.cluster] == nil {
			nodes := slices.DeleteFunc(slices.Clone(strangers), func(other sharingNode) bool { return other.cluster != n.cluster })
			match, err := f.sentByOneOf(fmt.Sprint("cluster", len(byCluster)), nodes)
			byCluster[n.cluster], errs = match, append(errs, err)
		}
		mark := binary.BigEndian.Uint32(n.underlay.AsSlice())
		f.Rule(disguise, comesFrom(n.fixed), byCluster[n.cluster], nft.Status(confirmed, expr.CmpOpEq), nft.SetMark(mark))
		f.Rule(disguise, comesFrom(n.fixed), nft.Mark(mark), mapSource(n.movable), nft.Accept())
		f.Rule(reveal, comesFrom(n.movable), nft.Mark(mark), mapSource(n.fixed), nft.Accept())
	}
	return errors.Join(errs...)
}

// addAliases gives a fixed pod its alias in the connections that it opens to another cluster. ABROAD stands for
// iifname != "drover-vx" oifname "drover-vx" ip saddr FIXED rt nexthop != @neighbours:
//
//	chain mesh {
//	  ABROAD tcp flags & (fin|syn|rst|ack) == syn snat to ALIAS
//	  ABROAD meta l4proto != tcp snat to ALIAS
//	}
//
// Any other segment belongs to an older connection, whose entry has expired.
func (f filter) addAliases(mesh *nftables.Chain, s sharing) error {
	neighbours := &nftables.Set{Table: f.Table, Name: "neighbours", KeyType: nftables.TypeIPAddr}
	var elements []nftables.SetElement
	for _, underlay := range s.inCluster {
		elements = append(elements, nftables.SetElement{Key: underlay.AsSlice()})
	}
	err := f.Conn.AddSet(neighbours, elements)
	abroad := slices.Concat(overlay(expr.CmpOpNeq), nft.Output(expr.CmpOpEq, Device), comesFrom(s.self.fixed), []expr.Any{
		&expr.Rt{Register: 1, Key: expr.RtNexthop4}, &expr.Lookup{SourceRegister: 1, SetName: neighbours.Name, SetID: neighbours.ID, Invert: true},
	})
	toAlias := append(mappedSource(s.self.movable), &expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1})
	f.Rule(mesh, abroad, nft.OpensTCP(), toAlias)
	f.Rule(mesh, abroad, notTCP(), toAlias)
	return err
}

// toAnother returns the match for the packets that a pod of this node sends to any address but its own:
//
//	iifname != "drover-vx" ip saddr @clusters update @itself { ip saddr . ip saddr } ip saddr . ip daddr != @itself
//
// kube-proxy asks to masquerade all of a movable pod's connections through Services, and only those with itself need that. nftables
// can't compare two fields, except through a set.
func (f filter) toAnother(all *nftables.Set) ([]expr.Any, error) {
	itself := &nftables.Set{
		Table: f.Table, Name: "itself", KeyType: nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeIPAddr), Dynamic: true, HasTimeout: true, Timeout: time.Second,
	}
	err := f.Conn.AddSet(itself, nil)
	second := func(at uint32) expr.Any {
		return &expr.Payload{DestRegister: unix.NFT_REG32_01, Base: expr.PayloadBaseNetworkHeader, Offset: at, Len: 4}
	}
	return slices.Concat(overlay(expr.CmpOpNeq), addressIn(ipv4Source, all), []expr.Any{
		loadAddress(ipv4Source), second(ipv4Source), &expr.Dynset{Operation: unix.NFT_DYNSET_OP_UPDATE, SrcRegKey: 1, SetName: itself.Name, SetID: itself.ID},
		loadAddress(ipv4Source), second(ipv4Destination), &expr.Lookup{SourceRegister: 1, SetName: itself.Name, SetID: itself.ID, Invert: true},
	}), err
}

// addRemapping adds this rule for TCP and for UDP, because a packet that is sent to its anchor never reaches source NAT:
//
//	chain anchors { iifname "drv*" ct status snat ct direction original ct mark @nodes tcp sport set ct reply proto-dst }
func (f filter) addRemapping(anchors *nftables.Chain, nodes *nftables.Set) {
	const replyDirection = 1<<24 | 1 // the library sends four bytes, of which the kernel reads the first
	for _, protocol := range []uint8{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		f.Rule(anchors, nft.InputPrefix(vethPrefix), nft.Status(nft.StatusSNAT, expr.CmpOpNeq), original(), nft.Protocol(protocol), []expr.Any{
			&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, &expr.Lookup{SourceRegister: 1, SetName: nodes.Name, SetID: nodes.ID},
			&expr.Ct{Key: expr.CtKeyPROTODST, Direction: replyDirection, Register: 1},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Len: 2, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR},
		})
	}
}

// dropRedirects keeps the pods on a bridge from learning a direct way to a movable pod, which they would still take after its move:
//
//	chain redirects { type filter hook output priority filter
//	  ip daddr @node icmp type redirect drop
//	}
func (f filter) dropRedirects(node *nftables.Set) {
	const redirect = 5
	f.Rule(f.Chain("redirects", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter, 0),
		addressIn(ipv4Destination, node), nft.Protocol(unix.IPPROTO_ICMP), []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Len: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{redirect}},
		}, nft.Drop())
}
