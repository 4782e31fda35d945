package policy

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/agent/route"
)

// Table is the name of the nftables table.
const Table = "drover-policy"

const (
	eq, neq = expr.CmpOpEq, expr.CmpOpNeq
	// The names of pods' and remnants' host devices start with these.
	podDevices, remnantDevices = "drv", "drvr"
	// firstEphemeralPort is the lowest UDP port that a gateway does not translate.
	firstEphemeralPort = 32768
	dnsPort            = 53
	sourcesChain       = "sources"
)

// install makes the table match a plan, in one transaction.
func install(netns int, p plan) (nft.Stamp, error) {
	if len(p.policies) == 0 {
		return "", nft.Remove(netns, Table)
	}
	w, err := rewrite(netns)
	if err != nil {
		return "", err
	}
	t := table{writer: w, plan: p}
	for _, network := range p.networks {
		t.addFamily(network)
	}
	ingress, egress := compile(p.policies, p.pods, p.namespaces)
	t.addSources()
	t.addEgress(egress)
	t.addIngress(ingress)
	stamp := w.Stamp()
	return stamp, w.commit()
}

// table writes the rules of a plan.
type table struct {
	*writer
	plan
	families []family
}

// family is IPv4 or IPv6.
type family struct {
	nft.Header
	pods    netip.Prefix
	devices *nftables.Set // each pod's host device and address
}

func (t *table) addFamily(network netip.Prefix) {
	f := family{Header: nft.HeaderOf(network.Addr()), pods: network}
	var pairs []nftables.SetElement
	for _, pod := range t.pods {
		for _, addr := range pod.Addrs {
			if network.Contains(addr) {
				pairs = append(pairs, nftables.SetElement{Key: append(nft.DeviceName(route.DeviceOf(pod.UID)), addr.AsSlice()...)})
			}
		}
	}
	f.devices = t.set("devices", &nftables.Set{KeyType: nftables.MustConcatSetType(nftables.TypeIFName, addrType(f.Header))}, pairs)
	t.families = append(t.families, f)
}

// sendersOwn matches a pod's packets that have its own address at an offset.
func (f family) sendersOwn(offset uint32) []expr.Any {
	return append(f.Family(),
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		&expr.Payload{DestRegister: 2, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.AddrSize},
		&expr.Lookup{SourceRegister: 1, SetName: f.devices.Name, SetID: f.devices.ID})
}

// addSources drops packets with a forged source, before connection tracking sees them.
func (t *table) addSources() {
	c := t.Chain(sourcesChain, nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, 0)
	// A pod's packet for a node's second address does come over the underlay.
	notToHost := []expr.Any{
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: neq, Register: 1, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)},
	}
	t.Rule(c, nft.Input(eq, route.Device), nft.Accept())
	t.Rule(c, nft.InputPrefix(remnantDevices), nft.Accept()) // a remnant has no processes
	for _, f := range t.families {
		t.Rule(c, f.sendersOwn(f.SourceOffset), nft.Accept())
		t.Rule(c, f.Family(), f.Source(eq, f.pods), notToHost, nft.Drop())
	}
	t.Rule(c, nft.InputPrefix(podDevices), nft.Drop())
}

// addEgress checks what pods send through this host, or to it.
func (t *table) addEgress(lists []allowList) {
	c := t.newConnections("egress")
	verdicts, resolvers := t.addLists(c.Name, lists), setOf(t.resolvers...)
	for _, f := range t.families {
		for _, protocol := range []uint8{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			t.Rule(c, t.within(f.Header, f.DestinationOffset, resolvers), nft.DestinationPort(protocol, eq, dnsPort), nft.Accept())
		}
		t.Rule(c, t.dispatch(f.Header, f.SourceOffset, verdicts))
	}
	t.Rule(c, nft.Drop())
	t.Rule(t.filter("egress-forward", nftables.ChainHookForward), nft.InputPrefix(podDevices), jump(c.Name))
	t.Rule(t.filter("egress-input", nftables.ChainHookInput), nft.InputPrefix(podDevices), jump(c.Name))
}

// addIngress checks what this host forwards or sends to pods, wherever they run.
func (t *table) addIngress(lists []allowList) {
	c := t.newConnections("ingress")
	forward, output := t.filter("ingress-forward", nftables.ChainHookForward), t.filter("ingress-output", nftables.ChainHookOutput)
	verdicts, fromOverlay := t.addLists(c.Name, lists), nft.Input(eq, route.Device)
	hosts, local := setOf(t.hosts...), setOf(t.local...)
	// A local pod's packet comes back from the overlay if its peer is moving here. It was checked on its way out.
	trusted := setOf(slices.Concat(t.hosts, t.resolvers, t.local)...)
	var isolated []netip.Addr
	for addr, verdict := range verdicts {
		if verdict.Kind != expr.VerdictAccept {
			isolated = append(isolated, addr)
		}
	}
	fromOutside := append(nft.Input(neq, route.Device), &expr.Cmp{Op: neq, Register: 1, Data: []byte(podDevices)})
	t.addArrivals(forward)
	for _, f := range t.families {
		toPods, toLocal := append(f.Family(), f.Destination(eq, f.pods)...), t.within(f.Header, f.DestinationOffset, local)
		fromTrusted := t.within(f.Header, f.SourceOffset, trusted)
		t.Rule(c, t.dispatch(f.Header, f.DestinationOffset, verdicts))
		t.Rule(c, t.within(f.Header, f.DestinationOffset, hosts), nft.Accept()) // their IPv6 addresses are in the pod network

		t.Rule(output, toLocal, nft.Accept()) // probes
		t.Rule(output, toPods, jump(c.Name))

		t.Rule(forward, f.Family(), f.Destination(neq, f.pods), nft.Accept())
		// Anybody can claim a pod's address at a node port.
		t.Rule(forward, fromOutside, t.within(f.Header, f.DestinationOffset, setOf(isolated...)), f.Source(eq, f.pods), nft.Drop())
		t.Rule(forward, toPods, nft.Status(nft.StatusDNAT, neq), jump(c.Name))
		t.Rule(forward, fromOverlay, fromTrusted, nft.Accept())
		// What matches none of these is left to the owner. It is in transit, and may be a reply that only the owner expects.
		for _, checked := range [][]expr.Any{
			toLocal, nft.Output(neq, route.Device), nft.InputPrefix(podDevices), fromTrusted, nft.Protocol(unix.IPPROTO_TCP),
			append(nft.Input(neq, route.Device), nft.DestinationPort(unix.IPPROTO_UDP, expr.CmpOpLt, firstEphemeralPort)...),
		} {
			t.Rule(forward, toPods, checked, jump(c.Name))
		}
	}
	t.Rule(c, nft.Drop()) // a pod that this node does not know yet
}

// addArrivals accepts what the source of a move forwards to the moving pod.
func (t *table) addArrivals(c *nftables.Chain) {
	const sourceMACOffset = 6
	for _, pod := range t.pods {
		if source, ok := t.arriving[pod.UID]; ok {
			mac := route.OverlayMAC(source)
			t.Rule(c, nft.Input(eq, route.Device), nft.Output(eq, route.DeviceOf(pod.UID)), []expr.Any{
				&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: sourceMACOffset, Len: uint32(len(mac))},
				&expr.Cmp{Op: eq, Register: 1, Data: mac},
			}, nft.Accept())
		}
	}
}

// newConnections adds a chain that begins by accepting established connections, and those of a pod with itself.
func (t *table) newConnections(name string) *nftables.Chain {
	const tcpFlagsOffset = 13
	c := t.chain(name)
	t.Rule(c, nft.Protocol(unix.IPPROTO_TCP), []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: tcpFlagsOffset, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{nft.SYN | nft.ACK}, Xor: []byte{0}},
		&expr.Cmp{Op: neq, Register: 1, Data: []byte{nft.SYN}},
	}, nft.Accept())
	// Not for TCP: the segments accepted above can create an entry, which must not let a SYN pass.
	t.Rule(c, []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Op: neq, Register: 1, Data: []byte{unix.IPPROTO_TCP}}},
		nft.Tracked(expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, neq), nft.Accept())
	for _, f := range t.families {
		t.Rule(c, f.sendersOwn(f.DestinationOffset), nft.Accept())
	}
	return c
}

// addLists adds a chain for each list, and one for each combination of lists that a pod is on. It returns every pod's verdict.
func (t *table) addLists(direction string, lists []allowList) map[netip.Addr]*expr.Verdict {
	chainsOf := map[string][]string{}
	for i, list := range lists {
		c := t.chain(fmt.Sprintf("%s-%d-%.200s", direction, i, list.policy))
		for _, r := range list.rules {
			for _, f := range t.families {
				t.Rule(c, t.within(f.Header, f.SourceOffset, r.from), t.within(f.Header, f.DestinationOffset, r.to), r.ports(), nft.Accept())
			}
		}
		for _, pod := range list.pods {
			chainsOf[pod.UID] = append(chainsOf[pod.UID], c.Name)
		}
	}
	verdicts, combinations := map[netip.Addr]*expr.Verdict{}, map[string]*expr.Verdict{"": {Kind: expr.VerdictAccept}}
	for _, pod := range t.pods {
		key := strings.Join(chainsOf[pod.UID], " ")
		if combinations[key] == nil {
			c := t.chain(fmt.Sprintf("%s-pods-%d", direction, len(combinations)))
			for _, name := range chainsOf[pod.UID] {
				t.Rule(c, jump(name))
			}
			t.Rule(c, []expr.Any{&expr.Counter{}}, nft.Drop())
			combinations[key] = &expr.Verdict{Kind: expr.VerdictJump, Chain: c.Name}
		}
		for _, addr := range pod.Addrs {
			verdicts[addr] = combinations[key]
		}
	}
	return verdicts
}

func (r rule) ports() []expr.Any {
	if r.protocol == 0 {
		return nil
	}
	return append(nft.DestinationPort(r.protocol, expr.CmpOpGte, r.first),
		&expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: binary.BigEndian.AppendUint16(nil, r.last)})
}
