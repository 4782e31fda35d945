package traffic

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/route"
)

// Table is the name of the inet table. It only counts, and never changes or drops a packet.
const Table = "drover-traffic"

// The sets. Each exists for IPv4 and for IPv6, with 4 or 6 after its name.
const (
	pairSet    = "pairs"   // pod . pod, with a counter
	clientSet  = "clients" // pod, with a counter
	enteredSet = "entered" // client . pod
	probeSet   = "probes"  // pod . the prober's port
	nodeSet    = "nodes"
)

const (
	enteredTimeout = time.Minute
	probeTimeout   = 10 * time.Second
	// probePriority identifies the agent's probes. A packet mark would affect the host's policy routing.
	probePriority = 0xd70e0000
	// afterFilters is the chains' priority. Destination NAT and filters have run, but not source NAT, so the packets of both
	// directions have the real addresses of both ends.
	afterFilters = 90

	reg                         = unix.NFT_REG32_00
	sourcePort, destinationPort = 0, 2
	dnsPort                     = 53
)

// MarkProbe is a [net.Dialer.Control] function that keeps a connection out of the counts.
func MarkProbe(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, probePriority) // a counted probe is better than a failed one
	})
}

// IsProbe matches the packets that the host sends on such a connection.
func IsProbe() []expr.Any {
	return equals(&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: reg}, binary.NativeEndian.AppendUint32(nil, probePriority))
}

// layout is all that the table depends on. Pods are not part of it, so a move changes no rule.
type layout struct {
	networks []netip.Prefix // of all pods
	// The rest is set only on a Kubernetes node.
	kubernetes bool
	nodes      []netip.Addr // the cluster's nodes, whose packets arrive through the CNI
	probes     [][]expr.Any // matches for the kubelet's sockets
}

// install replaces the table. A counter expires after timeout without a packet.
func install(netns int, l layout, timeout time.Duration) (nft.Stamp, error) {
	c, err := nft.Replace(netns, Table)
	if err != nil {
		return "", err
	}
	hook := func(name string, at *nftables.ChainHook) *nftables.Chain {
		return c.Chain(name, nftables.ChainTypeFilter, at, nftables.ChainPriorityFilter, -afterFilters)
	}
	forward, input, output := hook("forward", nftables.ChainHookForward), hook("input", nftables.ChainHookInput), hook("output", nftables.ChainHookOutput)
	for _, f := range families(c) {
		if err := f.addSets(l, timeout); err != nil {
			return "", err
		}
		f.addRules(l, forward, input, output)
	}
	return c.Stamp(), c.Conn.Flush()
}

// family is the part of the table for IPv4 or IPv6.
type family struct {
	nft.Change
	ip       nft.Header
	addrType nftables.SetDatatype
	suffix   string
}

func families(c nft.Change) []family {
	return []family{
		{c, nft.HeaderOf(netip.IPv4Unspecified()), nftables.TypeIPAddr, "4"},
		{c, nft.HeaderOf(netip.IPv6Unspecified()), nftables.TypeIP6Addr, "6"},
	}
}

// addSets gives the sets no size, because the kernel would allocate that many buckets and scan them every second. Its own limit is
// 65,535. A full set takes no new keys until old ones expire.
func (f family) addSets(l layout, timeout time.Duration) error {
	pair := nftables.MustConcatSetType(f.addrType, f.addrType)
	for _, s := range []*nftables.Set{
		{Name: pairSet, KeyType: pair, Timeout: timeout},
		{Name: clientSet, KeyType: f.addrType, Timeout: timeout},
		{Name: enteredSet, KeyType: pair, Timeout: enteredTimeout},
		{Name: probeSet, KeyType: nftables.MustConcatSetType(f.addrType, nftables.TypeInetService), Timeout: probeTimeout},
	} {
		s.Table, s.Name, s.Dynamic, s.HasTimeout = f.Table, s.Name+f.suffix, true, true
		if err := f.Conn.AddSet(s, nil); err != nil {
			return err
		}
	}
	var nodes []nftables.SetElement
	for _, addr := range l.nodes {
		if nft.HeaderOf(addr) == f.ip {
			nodes = append(nodes, nftables.SetElement{Key: addr.AsSlice()})
		}
	}
	return f.Conn.AddSet(&nftables.Set{Table: f.Table, Name: nodeSet + f.suffix, KeyType: f.addrType}, nodes)
}

// addRules adds these rules, here for a plain host:
//
//	chain forward { daddr PODS goto to-pod; saddr PODS goto reply }
//	chain output  { daddr PODS goto from-host }
//	chain input   { saddr PODS saddr . tcp dport @probes accept; saddr PODS goto reply }
//
//	chain to-pod    { iifname OVERLAY accept; saddr PODS goto pair; goto request }
//	chain from-host { PROBE update @probes { daddr . tcp sport }; daddr . tcp sport @probes accept; goto request }
//	chain pair      { update @pairs { saddr . daddr counter } }
//	chain request   { ct direction reply accept; update @clients { daddr counter } update @entered { saddr . daddr } }
//	chain reply     { ct direction original accept; daddr . saddr @entered update @clients { saddr counter } }
//
// The directions leave out the connections that a pod opens to the outside or to the resolver. The set entered leaves out replies
// to clients that entered at another node. Both follow the pod wherever it runs, so they would only hold it in place.
func (f family) addRules(l layout, forward, input, output *nftables.Chain) {
	chain := func(name string) *nftables.Chain {
		return f.Conn.AddChain(&nftables.Chain{Table: f.Table, Name: name + f.suffix})
	}
	toPod, fromHost, pair, request, reply := chain("to-pod"), chain("from-host"), chain("pair"), chain("request"), chain("reply")
	src, dst, overlay := f.ip.SourceOffset, f.ip.DestinationOffset, nft.Input(expr.CmpOpEq, route.Device)
	pods := func(in *nftables.Chain, match func(expr.CmpOp, netip.Prefix) []expr.Any, then ...[]expr.Any) {
		for _, network := range l.networks {
			if nft.HeaderOf(network.Addr()) == f.ip {
				f.Rule(in, f.ip.Family(), match(expr.CmpOpEq, network), slices.Concat(then...))
			}
		}
	}
	pods(forward, f.ip.Destination, nft.GoTo(toPod))
	pods(forward, f.ip.Source, nft.GoTo(reply))
	pods(output, f.ip.Destination, nft.GoTo(fromHost))
	pods(input, f.ip.Source, f.portKey(src, destinationPort), f.in(probeSet), nft.Accept())
	pods(input, f.ip.Source, nft.GoTo(reply))

	if l.kubernetes { // no device tells which pods are local, so all pairs are counted, and [attribute] chooses
		pods(toPod, f.ip.Source, nft.GoTo(pair))
		f.Rule(toPod, overlay, nft.Accept())
		f.Rule(toPod, f.key(src), f.in(nodeSet), nft.Accept())
		for _, port := range []uint32{sourcePort, destinationPort} { // the cluster's resolver is a pod
			f.Rule(pair, nft.Protocol(unix.IPPROTO_UDP), equals(loadPort(port, reg), binary.BigEndian.AppendUint16(nil, dnsPort)), nft.Accept())
		}
	} else {
		f.Rule(toPod, overlay, nft.Accept())
		pods(toPod, f.ip.Source, nft.GoTo(pair))
	}
	f.Rule(toPod, nft.GoTo(request))

	for _, probe := range append([][]expr.Any{IsProbe()}, l.probes...) {
		f.Rule(fromHost, probe, f.portKey(dst, sourcePort), f.update(probeSet))
	}
	f.Rule(fromHost, f.portKey(dst, sourcePort), f.in(probeSet), nft.Accept())
	f.Rule(fromHost, nft.GoTo(request))

	const original, replied = 0, 1 // enum ip_conntrack_dir
	direction := &expr.Ct{Key: expr.CtKeyDIRECTION, Register: reg}
	f.Rule(pair, f.key(src, dst), f.update(pairSet, &expr.Counter{}))
	f.Rule(request, equals(direction, []byte{replied}), nft.Accept())
	f.Rule(request, f.key(dst), f.update(clientSet, &expr.Counter{}))
	f.Rule(request, f.key(src, dst), f.update(enteredSet))
	f.Rule(reply, equals(direction, []byte{original}), nft.Accept())
	f.Rule(reply, f.key(dst, src), f.in(enteredSet), f.key(src), f.update(clientSet, &expr.Counter{}))
}

// key loads the addresses at the offsets, one after the other.
func (f family) key(offsets ...uint32) []expr.Any {
	key := f.ip.Family()
	for i, offset := range offsets {
		key = append(key, &expr.Payload{DestRegister: reg + uint32(i)*f.ip.AddrSize/4, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.ip.AddrSize})
	}
	return key
}

// portKey loads an address and a TCP port.
func (f family) portKey(addr, port uint32) []expr.Any {
	return slices.Concat(nft.Protocol(unix.IPPROTO_TCP), f.key(addr), []expr.Any{loadPort(port, reg+f.ip.AddrSize/4)})
}

func (f family) in(set string) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: reg, SetName: set + f.suffix}}
}

func (f family) update(set string, with ...expr.Any) []expr.Any {
	return []expr.Any{&expr.Dynset{SrcRegKey: reg, SetName: set + f.suffix, Operation: unix.NFT_DYNSET_OP_UPDATE, Exprs: with}}
}

func loadPort(offset, register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2}
}

func equals(load expr.Any, value []byte) []expr.Any {
	return []expr.Any{load, &expr.Cmp{Op: expr.CmpOpEq, Register: reg, Data: value}}
}

// read returns the kernel's counters.
func read(netns int) (Counts, error) {
	c, err := nft.Edit(netns, Table)
	if err != nil {
		return nil, err
	}
	counts := Counts{}
	for _, f := range families(c) {
		for _, name := range []string{pairSet + f.suffix, clientSet + f.suffix} {
			elements, err := c.Conn.GetSetElements(&nftables.Set{Table: c.Table, Name: name})
			if err != nil {
				return nil, fmt.Errorf("reading the nftables set %s: %w", name, err)
			}
			for _, e := range elements {
				if last := len(e.Key) - int(f.ip.AddrSize); last >= 0 && e.Counter != nil {
					from, _ := netip.AddrFromSlice(e.Key[:last])
					to, _ := netip.AddrFromSlice(e.Key[last:])
					counts[Flow{from, to}] = Count{float64(e.Counter.Bytes), float64(e.Counter.Packets)}
				}
			}
		}
	}
	return counts, nil
}
