package service

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/route"
)

const (
	frontendMap = "frontends" // address . protocol . port : goto PICKER
	outsideMap  = "outside"   // the same, for clients that keep their address
	endpointMap = "endpoints" // address . protocol . port . index : address . port
	hairpinSet  = "hairpins"  // address . address, for each endpoint
	nodeSet     = "nodes"
)

const (
	reg = unix.NFT_REG32_00 // a concatenation fills this register and the following ones

	sourceAddr, destinationAddr = 12, 16 // offsets in the IPv4 header
	sourcePort, destinationPort = 0, 2   // offsets in the TCP and UDP headers

	podDevices = "drv" // starts the name of every pod's host device

	// hashSeed is the same on all nodes. A connection that has lost its conntrack entry, as after a failover, thus finds its
	// endpoint again if the endpoints are unchanged.
	hashSeed = 88
)

// ruleset is a change to the table.
type ruleset struct {
	nft.Change
	sets []*nftables.Set
}

func newRuleset(c nft.Change) ruleset {
	addr, protocol, port, join := nftables.TypeIPAddr, nftables.TypeInetProto, nftables.TypeInetService, nftables.MustConcatSetType
	return ruleset{c, []*nftables.Set{
		{Table: c.Table, Name: frontendMap, KeyType: join(addr, protocol, port), IsMap: true, DataType: nftables.TypeVerdict},
		{Table: c.Table, Name: outsideMap, KeyType: join(addr, protocol, port), IsMap: true, DataType: nftables.TypeVerdict},
		{Table: c.Table, Name: endpointMap, KeyType: join(addr, protocol, port, nftables.TypeClassID), IsMap: true, DataType: join(addr, port)},
		{Table: c.Table, Name: hairpinSet, KeyType: join(addr, addr)},
		{Table: c.Table, Name: nodeSet, KeyType: addr},
	}}
}

// addFixed adds the sets, and the chains that do not depend on Services.
func (r ruleset) addFixed(l layout) error {
	for _, set := range r.sets {
		if err := r.Conn.AddSet(set, nil); err != nil {
			return err
		}
	}
	r.addDNAT(l)
	r.addSNAT(l)
	r.addFilter(l)
	return nil
}

// addDNAT adds these chains, and "output", which is like "prerouting" without the tests of the device and the socket:
//
//	chain prerouting { type nat hook prerouting priority dstnat + 1
//	  iifname "drover-vx" accept
//	  ip daddr RANGE goto addresses
//	  iifname "drv*" ip daddr != NODE ip daddr @nodes goto nodeports
//	  socket transparent <= 1 accept
//	  ip daddr != 127.0.0.0/8 fib daddr type local goto nodeports
//	}
//	chain addresses { ip daddr . meta l4proto . th dport vmap @frontends; reject }
//	chain nodeports { 0.0.0.0 . meta l4proto . th dport vmap @frontends }
//
// The last two first look in @outside, if ip saddr != PODS ip saddr != @nodes fib saddr type != local.
//
// A pod's own node translates for other nodes' ports too, so the endpoint and its policy see the pod's address. The socket rule
// leaves a port to a program of the host that listens on it.
func (r ruleset) addDNAT(l layout) {
	ip := nft.HeaderOf(l.self)
	addresses, nodePorts := r.regularChain("addresses"), r.regularChain("nodeports")
	outside := slices.Concat(ip.Family(), ip.Source(expr.CmpOpNeq, l.pods), loadAddr(sourceAddr, reg), []expr.Any{
		&expr.Lookup{SourceRegister: reg, SetName: nodeSet, Invert: true}, &expr.Fib{Register: reg, FlagSADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: reg, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)},
	})
	r.Rule(addresses, outside, frontendKey(false), mapTo(outsideMap, unix.NFT_REG_VERDICT))
	r.Rule(nodePorts, outside, frontendKey(true), mapTo(outsideMap, unix.NFT_REG_VERDICT))
	r.Rule(addresses, ip.Family(), frontendKey(false), mapTo(frontendMap, unix.NFT_REG_VERDICT))
	r.reject(addresses)
	r.Rule(nodePorts, ip.Family(), frontendKey(true), mapTo(frontendMap, unix.NFT_REG_VERDICT))

	prerouting := r.Chain("prerouting", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, -1)
	output := r.Chain("output", nftables.ChainTypeNAT, nftables.ChainHookOutput, nftables.ChainPriorityNATDest, -1)
	both := func(parts ...[]expr.Any) {
		r.Rule(prerouting, parts...)
		r.Rule(output, parts...)
	}
	r.Rule(prerouting, nft.Input(expr.CmpOpEq, route.Device), nft.Accept())
	for _, network := range l.ranges {
		both(ip.Family(), ip.Destination(expr.CmpOpEq, network), nft.GoTo(addresses))
	}
	r.Rule(prerouting, nft.InputPrefix(podDevices), ip.Family(), ip.Destination(expr.CmpOpNeq, netip.PrefixFrom(l.self, 32)),
		loadAddr(destinationAddr, reg), in(nodeSet), nft.GoTo(nodePorts))
	r.Rule(prerouting, []expr.Any{
		&expr.Socket{Key: expr.SocketKeyTransparent, Register: reg}, &expr.Cmp{Op: expr.CmpOpLte, Register: reg, Data: []byte{1}},
	}, nft.Accept())
	both(ip.Family(), ip.Destination(expr.CmpOpNeq, netip.MustParsePrefix("127.0.0.0/8")), []expr.Any{
		&expr.Fib{Register: reg, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: reg, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)},
	}, nft.GoTo(nodePorts))
}

// addSNAT makes replies return through this node:
//
//	chain postrouting { type nat hook postrouting priority srcnat - 2
//	  ct status dnat ip saddr . ip daddr @hairpins snat to ct original ip daddr
//	  ct status dnat ip saddr != PODS ip daddr . ip daddr @hairpins snat to NODE
//	}
//
// A pod that reaches itself sees the Service's address, which stays valid when the pod moves.
func (r ruleset) addSNAT(l layout) {
	ip := nft.HeaderOf(l.self)
	chain := r.Chain("postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, 2)
	translated := slices.Concat(ip.Family(), nft.Status(nft.StatusDNAT, expr.CmpOpNeq))
	r.Rule(chain, translated, loadAddr(sourceAddr, reg), loadAddr(destinationAddr, reg+1), in(hairpinSet), []expr.Any{
		&expr.Ct{Key: expr.CtKeyDST, Register: reg}, &expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: reg},
	})
	r.Rule(chain, translated, ip.Source(expr.CmpOpNeq, l.pods), loadAddr(destinationAddr, reg), loadAddr(destinationAddr, reg+1), in(hairpinSet), ip.SNAT(l.self))
}

// addFilter drops the packets that NAT skips because conntrack considers them invalid:
//
//	chain untranslated { type filter hook postrouting priority filter
//	  ip daddr RANGE drop
//	}
func (r ruleset) addFilter(l layout) {
	ip := nft.HeaderOf(l.self)
	untranslated := r.Chain("untranslated", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityFilter, 0)
	for _, network := range l.ranges {
		r.Rule(untranslated, ip.Family(), ip.Destination(expr.CmpOpEq, network), nft.Drop())
	}
}

// A picker is a chain that selects an endpoint. All frontends with the same number of endpoints share one, unless they have
// an affinity.
type picker struct {
	endpoints                   uint32
	nodePort, byClient, outside bool
	affinity                    string // a digest of what its rules for that depend on
}

func pickerOf(f frontend, b backends) picker {
	p := picker{endpoints: uint32(len(b.preferred)), nodePort: f.addr.IsUnspecified(), byClient: b.byClient, outside: f.outside}
	if all := b.remembering(); len(all) > 0 {
		p.affinity = fmt.Sprintf("-%.12x", sha256.Sum256(fmt.Append(nil, b.affinity.setOf(all[0]), b.affinity.timeout, all, b.preferred)))
	}
	return p
}

// firstIndex keeps the endpoints of a frontend for outside clients apart from those of its twin.
func (p picker) firstIndex() uint32 {
	if p.outside {
		return 1 << 24
	}
	return 0
}

func (p picker) index(i int) []byte {
	return binary.NativeEndian.AppendUint32(nil, p.firstIndex()+uint32(i))
}

func (p picker) name() string {
	name := fmt.Sprintf("pick-%d", p.endpoints)
	if p.nodePort {
		name += "-nodeport"
	}
	if p.byClient {
		name += "-by-client"
	}
	if p.outside {
		name += "-outside"
	}
	return name + p.affinity
}

// addPicker adds a chain that rejects, or one with these rules:
//
//	meta priority set jhash ip saddr . th sport mod N
//	dnat to ip daddr . meta l4proto . th dport . meta priority map @endpoints
//	drop
//
// The index passes through the first packet's priority, because nft can't load a saved ruleset that has a hash in this map's key.
// The packet mark would affect the host's policy routing.
//
// The lookup misses only if an update has removed the endpoint since the packet entered the table. The client then retransmits.
func (r ruleset) addPicker(p picker, b backends) {
	chain := r.regularChain(p.name())
	if p.endpoints == 0 {
		r.reject(chain)
		return
	}
	ipv4, client := nft.HeaderOf(netip.IPv4Unspecified()).Family(), loadAddr(sourceAddr, reg)
	if !p.byClient {
		client = append(client, loadPort(sourcePort, reg+1))
	}
	r.Rule(chain, ipv4, client, []expr.Any{
		&expr.Hash{Type: expr.HashTypeJenkins, SourceRegister: reg, Length: 4 * uint32(len(client)), Seed: hashSeed, Modulus: p.endpoints, Offset: p.firstIndex(), DestRegister: reg},
		&expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: reg},
	})
	if p.outside { // package route does the rest
		r.Rule(chain, nft.SetMark(conntrack.KeptClient))
	}
	if p.affinity != "" {
		r.addAffinity(chain, p, b)
	}
	r.Rule(chain, ipv4, frontendKey(p.nodePort), []expr.Any{&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: reg + 3}}, mapTo(endpointMap, reg),
		[]expr.Any{&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: reg, RegProtoMin: reg + 1}})
	r.Rule(chain, nft.Drop())
}

func (r ruleset) regularChain(name string) *nftables.Chain {
	return r.Conn.AddChain(&nftables.Chain{Table: r.Table, Name: name})
}

// reject refuses TCP with a reset, because the kernel limits the rate of ICMP errors.
func (r ruleset) reject(chain *nftables.Chain) {
	r.Rule(chain, nft.Protocol(unix.IPPROTO_TCP), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	r.Rule(chain, []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}})
}

func frontendKey(nodePort bool) []expr.Any {
	key := loadAddr(destinationAddr, reg)
	if nodePort {
		key = append(key, &expr.Bitwise{SourceRegister: reg, DestRegister: reg, Len: 4, Mask: make([]byte, 4), Xor: make([]byte, 4)})
	}
	return append(key, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: reg + 1}, loadPort(destinationPort, reg+2))
}

func loadAddr(offset, register uint32) []expr.Any {
	return []expr.Any{&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4}}
}

func loadPort(offset, register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2}
}

func in(set string) []expr.Any { return []expr.Any{&expr.Lookup{SourceRegister: reg, SetName: set}} }

func mapTo(name string, register uint32) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: reg, SetName: name, DestRegister: register, IsDestRegSet: true}}
}
