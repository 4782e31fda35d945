package route

import (
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// This file has the packet filter of "Kubernetes" in DESIGN.md.

// masqueradeMark is the bit with which kube-proxy asks for source NAT, unless its masqueradeBit is changed.
const masqueradeMark = 0x4000

// clustersTable exists on Kubernetes nodes only. It is of the family ip, because inet has no dup.
func clustersTable() *nftables.Table {
	return &nftables.Table{Name: "drover-clusters", Family: nftables.TableFamilyIPv4}
}

// pauseSet holds the protocols of which no connection may be picked up midway; see unmasquerade.
func pauseSet() *nftables.Set {
	return &nftables.Set{Table: clustersTable(), ID: 1, Name: "pause", KeyType: nftables.TypeInetProto, HasTimeout: true}
}

// clusterFilter is what the installed clustersTable was made from.
type clusterFilter struct {
	clusters
	overlay int
}

// setClusterFilter reconciles clustersTable. The caller holds setting.
func (r *Router) setClusterFilter(c clusters, overlay int) error {
	if len(c.own) == 0 && r.clusterFilter.overlay == 0 {
		return nil
	}
	change, err := nft.Edit(int(r.ns), clustersTable().Name) // its buffers hold the rules for many nodes
	if err != nil {
		return err
	}
	change.Table = clustersTable()
	f, conn, next := filter{change}, change.Conn, clusterFilter{c, overlay}
	if reflect.DeepEqual(next, r.clusterFilter) {
		if _, err := conn.ListTableOfFamily(f.Table.Name, f.Table.Family); err == nil {
			return nil
		}
	}
	f.Empty()
	if len(c.own) == 0 {
		conn.DelTable(f.Table)
		next = clusterFilter{}
	} else {
		err = r.addClusterRules(f, c, overlay)
	}
	if err = errors.Join(err, conn.Flush()); err != nil {
		return wrap(err, "setting the packet filter for moved pods (nf_tables with NAT, nft_fib_ipv4 and nft_dup_ipv4)")
	}
	r.clusterFilter = next
	return errors.Join(r.forgetUnanswered(c.sharing), r.removePluginRoutes(c.sharing.self.movable))
}

func (r *Router) addClusterRules(f filter, c clusters, overlay int) error {
	all, err1 := f.networks("clusters", c.all)
	s := c.sharing
	fixed := append(fixedNetworks(s.self), fixedNetworks(s.siblings...)...)
	pods, err2 := f.networks("pods", outermost(slices.Concat(c.all, fixed, []netip.Prefix{r.cfg.PodCIDR})))
	node, err3 := f.networks("node", c.node)
	again := f.Chain("again", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	err4 := f.addStrangers(again, s.strangers)
	f.addReturns(again, all, node)
	f.addHomes(c.homes)
	if s.on() {
		f.dropRedirects(node)
	}
	f.remapOnce(addressIn(ipv4Source, pods))
	peers := slices.Compact(slices.SortedFunc(maps.Values(c.via), netip.Addr.Compare))
	return errors.Join(err1, err2, err3, err4, f.addSourceNAT(all, pods, r.cfg.Underlay, s), f.addAnchors(peers, overlay, len(fixed)+len(s.strangers) > 0), f.addPause())
}

// addReturns adds these rules:
//
//	chain again { type filter hook prerouting priority raw
//	  iifname "drover-vx" ip daddr @clusters fib saddr type local notrack
//	  iifname "drover-vx" ip daddr @clusters fib saddr oifname "drv*" notrack
//	  iifname "drover-vx" ip daddr @clusters ip saddr @node fib saddr oifname != "drover-vx" notrack
//	}
//	chain halves { type filter hook prerouting priority mangle
//	  iifname "drover-vx" ip daddr @clusters ct state invalid notrack
//	}
//
// "again" matches packets that left this node and return, because the pod is moving here. Tracked twice, they would get another
// port. "halves" is for connections of which this node sees one direction: kube-proxy drops invalid packets.
func (f filter) addReturns(again *nftables.Chain, all, node *nftables.Set) {
	arrives, notrack := slices.Concat(overlay(expr.CmpOpEq), addressIn(ipv4Destination, all)), []expr.Any{&expr.Notrack{}}
	sourceBy := func(op expr.CmpOp, device []byte) []expr.Any {
		return []expr.Any{&expr.Fib{Register: 1, FlagSADDR: true, ResultOIFNAME: true}, &expr.Cmp{Op: op, Register: 1, Data: device}}
	}
	f.Rule(again, arrives, []expr.Any{
		&expr.Fib{Register: 1, FlagSADDR: true, ResultADDRTYPE: true}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: word(unix.RTN_LOCAL)},
	}, notrack)
	f.Rule(again, arrives, sourceBy(expr.CmpOpEq, []byte(vethPrefix)), notrack)
	f.Rule(again, arrives, addressIn(ipv4Source, node), sourceBy(expr.CmpOpNeq, nft.DeviceName(Device)), notrack)
	halves := f.Chain("halves", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityMangle, 0)
	f.Rule(halves, arrives, nft.Tracked(expr.CtKeySTATE, expr.CtStateBitINVALID, expr.CmpOpNeq), notrack)
}

// addAnchors sends a pod's packets to the node whose underlay address is their connection's mark:
//
//	chain anchors { type filter hook prerouting priority mangle
//	  iifname "drv*" dup to ct mark map @nodes device "drover-vx" drop
//	}
//
// A packet mark and routing rules would need bits that no CNI uses, and a routing table for each node. withNAT is for meshes in
// which connections through Services have anchors too. The chain then follows destination NAT.
func (f filter) addAnchors(peers []netip.Addr, overlay int, withNAT bool) error {
	nodes := anchorsMap(f.Table)
	var elements []nftables.SetElement
	for _, underlay := range peers {
		elements = append(elements, nftables.SetElement{Key: word(binary.BigEndian.Uint32(underlay.AsSlice())), Val: underlay.AsSlice()})
	}
	err := f.Conn.AddSet(nodes, elements)
	var chain *nftables.Chain
	if withNAT {
		chain = f.Chain("anchors", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, -10)
		f.addRemapping(chain, nodes)
	} else {
		chain = f.Chain("anchors", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityMangle, 0)
	}
	f.Rule(chain, nft.InputPrefix(vethPrefix), []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: nodes.Name, SetID: nodes.ID},
		&expr.Immediate{Register: 2, Data: word(uint32(overlay))},
		&expr.Dup{RegAddr: 1, RegDev: 2, IsRegDevSet: true},
	}, nft.Drop())
	return err
}

func anchorsMap(table *nftables.Table) *nftables.Set {
	return &nftables.Set{Table: table, Name: "nodes", IsMap: true, KeyType: nftables.TypeMark, KeyByteOrder: binaryutil.NativeEndian, DataType: nftables.TypeIPAddr}
}

// addHomes leads a pod of another cluster to the API server of that cluster, ahead of kube-proxy. It has a rule for each endpoint:
//
//	chain homes { type nat hook prerouting priority dstnat - 10
//	  iifname "drv*" ip saddr HOME ip daddr SERVICE tcp dport PORT numgen random mod LEFT == 0 dnat to ENDPOINT
//	}
func (f filter) addHomes(homes []ClusterNode) {
	chain := f.Chain("homes", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, 10)
	for _, home := range homes {
		service := home.APIService
		endpoints := slices.DeleteFunc(slices.Clone(home.APIEndpoints), func(e netip.AddrPort) bool { return !e.Addr().Is4() || !service.Addr().Is4() })
		for _, network := range home.ClusterCIDRs {
			ip := nft.HeaderOf(network.Addr())
			for i, e := range endpoints {
				f.Rule(chain, nft.InputPrefix(vethPrefix), ip.Source(expr.CmpOpEq, network), ip.Destination(expr.CmpOpEq, netip.PrefixFrom(service.Addr(), 32)),
					nft.DestinationPort(unix.IPPROTO_TCP, expr.CmpOpEq, service.Port()), []expr.Any{
						&expr.Numgen{Register: 1, Type: unix.NFT_NG_RANDOM, Modulus: uint32(len(endpoints) - i)},
						&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: word(0)},
					}, published{HostPort: HostPort{To: e.Port()}, pod: e.Addr()}.passOn(ip))
			}
		}
	}
}

// addSourceNAT decides the source NAT of moved pods' connections, ahead of the cluster's rules. Those would masquerade the pod
// networks of other clusters, and a masqueraded connection ends when its outgoing device changes. MARKED stands for
// meta mark & 0x4000 != 0. Each snat also clears that bit, which the overlay's outer packet would inherit.
//
//	chain sources { type nat hook postrouting priority srcnat - 2
//	  oifname "drover-vx" goto mesh
//	  oifname "drv*" goto mesh
//	  iifname "drover-vx" ct status ! dnat goto mesh
//	  iifname "drv*" ip daddr @pods goto mesh
//	}
//	chain mesh {
//	  iifname "drv*" oifname != "drv*" goto unchanged
//	  MARKED snat to NODE
//	  iifname != "drover-vx" oifname "drover-vx" ip saddr != @pods snat to NODE
//	  goto unchanged
//	}
//	chain unchanged { the rules of keepPorts; snat to ip saddr }
//	chain outside { type nat hook postrouting priority srcnat + 10
//	  iifname "drv*" masquerade
//	}
//
// If the cluster shares its network, its rules know no movable pod. So those that have not moved are treated alike, by their addresses.
func (f filter) addSourceNAT(all, pods *nftables.Set, node netip.Addr, s sharing) (err error) {
	masked := func(mask uint32, then expr.Any) []expr.Any {
		return []expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: word(mask), Xor: word(0)}, then}
	}
	unmark := masked(^uint32(masqueradeMark), &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1})
	toNode := slices.Concat(unmark, nft.HeaderOf(node).SNAT(node))

	unchanged := f.Conn.AddChain(&nftables.Chain{Name: "unchanged", Table: f.Table})
	f.keepPorts(unchanged, nft.HeaderOf(node))
	f.Rule(unchanged, []expr.Any{loadAddress(ipv4Source), &expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1}})
	keep := slices.Concat(unmark, nft.GoTo(unchanged))

	mesh := f.Conn.AddChain(&nftables.Chain{Name: "mesh", Table: f.Table})
	f.Rule(mesh, nft.InputPrefix(vethPrefix), leavesBy(expr.CmpOpNeq, []byte(vethPrefix)), keep)
	if s.on() {
		var toAnother []expr.Any
		toAnother, err = f.toAnother(all)
		f.Rule(mesh, toAnother, keep)
	}
	f.Rule(mesh, masked(masqueradeMark, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: word(0)}), toNode)
	f.Rule(mesh, overlay(expr.CmpOpNeq), leavesBy(expr.CmpOpEq, nft.DeviceName(Device)),
		[]expr.Any{loadAddress(ipv4Source), &expr.Lookup{SourceRegister: 1, SetName: pods.Name, SetID: pods.ID, Invert: true}}, toNode)
	if s.on() {
		err = errors.Join(err, f.addAliases(mesh, s))
	}
	f.Rule(mesh, keep)

	sources := f.Chain("sources", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, 2)
	inMesh := nft.GoTo(mesh)
	f.Rule(sources, leavesBy(expr.CmpOpEq, nft.DeviceName(Device)), inMesh)
	f.Rule(sources, leavesBy(expr.CmpOpEq, []byte(vethPrefix)), inMesh)
	f.Rule(sources, overlay(expr.CmpOpEq), nft.Status(nft.StatusDNAT, expr.CmpOpEq), inMesh)
	f.Rule(sources, nft.InputPrefix(vethPrefix), addressIn(ipv4Destination, pods), inMesh)
	outside := f.Chain("outside", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, -10)
	f.Rule(outside, nft.InputPrefix(vethPrefix), []expr.Any{&expr.Masq{}})
	if s.on() {
		f.Rule(sources, goesTo(s.self.movable), inMesh)
		f.Rule(sources, comesFrom(s.self.movable), addressIn(ipv4Destination, pods), inMesh)
		f.Rule(outside, comesFrom(s.self.movable), []expr.Any{&expr.Masq{}})
	}
	return err
}

// addPause adds this rule to the hooks prerouting and output:
//
//	ct state { new, invalid } meta l4proto @pause tcp flags & (syn|ack) != syn drop
func (f filter) addPause() error {
	set := pauseSet()
	err := f.Conn.AddSet(set, nil)
	for name, hook := range map[string]*nftables.ChainHook{"pause-prerouting": nftables.ChainHookPrerouting, "pause-output": nftables.ChainHookOutput} {
		f.Rule(f.Chain(name, nftables.ChainTypeFilter, hook, nftables.ChainPriorityMangle, 0),
			nft.Tracked(expr.CtKeySTATE, expr.CtStateBitNEW|expr.CtStateBitINVALID, expr.CmpOpNeq), nft.Protocol(unix.IPPROTO_TCP), []expr.Any{
				&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
				&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID},
				&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 13, Len: 1},
				&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{nft.SYN | nft.ACK}, Xor: []byte{0}},
				&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{nft.SYN}},
			}, nft.Drop())
	}
	return err
}

// unmasquerade replaces the masquerading of a pod's connections with plain source NAT, before they get another outgoing device.
// An entry can't be changed, only deleted and added. A segment that came in between would be taken for a new connection and be
// answered with a reset, so such segments are dropped meanwhile.
func (r *Router) unmasquerade(addr netip.Addr) error {
	const pauseLimit = 5 * time.Second // in case the agent dies
	table, err := conntrack.Open(int(r.ns))
	if err != nil {
		return err
	}
	defer r.closing.Go(func() { _ = table.Close() })
	flows, err := table.Of(addr)
	r.mu.Lock()
	via := r.desired.clusters.via
	r.mu.Unlock()
	flows = slices.DeleteFunc(flows, func(f conntrack.Flow) bool {
		_, toNode := via[netip.PrefixFrom(f.Reply.Src.Addr(), 32)]
		return !f.SNAT() || f.State >= conntrack.TimeWait || f.Reply.Src.Addr() != addr && !toNode
	})
	if err != nil || len(flows) == 0 {
		return err
	}
	conn, err := nftables.New(nftables.WithNetNSFd(int(r.ns)), nftables.AsLasting())
	if err != nil {
		return err
	}
	defer r.closing.Go(func() { _ = conn.CloseLasting() })
	r.pausing.Lock()
	defer r.pausing.Unlock()
	errs := []error{conn.SetAddElements(pauseSet(), []nftables.SetElement{{Key: []byte{unix.IPPROTO_TCP}, Timeout: pauseLimit}}), conn.Flush()}
	for _, f := range flows {
		errs = append(errs, table.Put(f))
	}
	conn.FlushSet(pauseSet())
	return errors.Join(append(errs, conn.Flush())...)
}

// admitClusters adds these rules to the chain that filters what leaves the overlay. A plain host needs none.
//
//	iifname "drover-vx" ip daddr @clusters oifname { "drv*", "drover-vx" } accept
//	iifname "drover-vx" ip daddr MOVABLE accept
//	iifname "drover-vx" ip saddr @clusters ip daddr @own accept
//	iifname "drover-vx" ip saddr @clusters ct state { established, related } accept
//
// They admit packets for moved and movable pods, from moved pods to this cluster's pods, and of connections that have their anchor here.
func (f filter) admitClusters(answers *nftables.Chain, c clusters) error {
	if len(c.own) == 0 {
		return nil
	}
	all, err1 := f.networks("clusters", c.all)
	own, err2 := f.networks("own", c.own)
	arrives := slices.Concat(nft.HeaderOf(c.own[0].Addr()).Family(), overlay(expr.CmpOpEq))
	for _, device := range [][]byte{[]byte(vethPrefix), nft.DeviceName(Device)} {
		f.Rule(answers, arrives, addressIn(ipv4Destination, all), leavesBy(expr.CmpOpEq, device), nft.Accept())
	}
	if c.sharing.on() {
		f.Rule(answers, arrives, goesTo(c.sharing.self.movable), nft.Accept())
	}
	f.Rule(answers, arrives, addressIn(ipv4Source, all), addressIn(ipv4Destination, own), nft.Accept())
	f.Rule(answers, arrives, addressIn(ipv4Source, all), nft.Tracked(expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, expr.CmpOpNeq), nft.Accept())
	return errors.Join(err1, err2)
}

// networks adds a set of IPv4 networks that don't overlap.
func (f filter) networks(name string, all []netip.Prefix) (*nftables.Set, error) {
	set := &nftables.Set{Table: f.Table, Name: name, KeyType: nftables.TypeIPAddr, Interval: true}
	var elements []nftables.SetElement
	for _, p := range all {
		elements = append(elements, nftables.SetElement{Key: p.Addr().AsSlice()})
		if end := binary.BigEndian.Uint32(p.Addr().AsSlice()) + 1<<(32-p.Bits()); end != 0 {
			elements = append(elements, nftables.SetElement{Key: binary.BigEndian.AppendUint32(nil, end), IntervalEnd: true})
		}
	}
	return set, f.Conn.AddSet(set, elements)
}

// Offsets of the addresses in an IPv4 header.
const ipv4Source, ipv4Destination = 12, 16

func loadAddress(at uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: at, Len: 4}
}

func addressIn(at uint32, set *nftables.Set) []expr.Any {
	return []expr.Any{loadAddress(at), &expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID}}
}

func word(n uint32) []byte { return binary.NativeEndian.AppendUint32(nil, n) }
