package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// This file is the source's side of "Closing connections" in DESIGN.md, from the freeze until the pod is removed or resumes.

// RemnantLife is how long a source keeps finishing the connections that a pod had closed before it left.
const RemnantLife = 10 * time.Minute

// finTimeout is how long the kernel keeps an orphan whose peer has acknowledged everything (net.ipv4.tcp_fin_timeout).
const finTimeout = time.Minute

// Handover is what KeepClosing found.
type Handover struct {
	// Detours are for the target's AddDetours. They include those of earlier moves.
	Detours []Detour
	// Kept is the number of orphans that stay here: all but the internal ones, or none after an error.
	Kept int
}

// KeepClosing lets the orphaned sockets of a frozen pod finish on this host. RemovePod then keeps the pod's namespace for them as
// a remnant, and OpenEgress undoes everything. Call it after ShutEgress. epoch is the pod's epoch at the target.
//
// The orphans can send again at once, unless the pod's output is withheld: see [Verdict].
func (r *Router) KeepClosing(uid string, epoch uint64) (h Handover, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return h, err
	}
	err = ep.use(func() (err error) {
		if h.Detours, err = r.detours(ep); err != nil {
			return err
		}
		orphans, err := ep.orphans()
		if err != nil {
			return err
		}
		external := slices.DeleteFunc(orphans, func(o Orphan) bool { return o.Internal })
		if len(external) == 0 {
			return nil
		}
		if len(h.Detours)+len(external) > maxDetours {
			return fmt.Errorf("there are more than %d", maxDetours)
		}
		if err := r.keep(ep, external, epoch); err != nil {
			return errors.Join(err, r.unkeep(ep))
		}
		for _, o := range external {
			d := Detour{o.Connection, r.cfg.Underlay, ep.remnant, RemnantLife}
			if o.Unacked == 0 {
				d.Left = finTimeout
			}
			h.Detours = append(h.Detours, d)
		}
		h.Kept = len(external)
		return nil
	})
	return h, wrap(err, "keeping the closed connections of pod %s", uid)
}

// keep connects the orphans to the overlay. The caller holds op.
func (r *Router) keep(ep *endpoint, orphans []Orphan, epoch uint64) error {
	if err := r.note(ep, func(s *state) { s.remnant, s.epoch = r.newRemnantID(), epoch }); err != nil {
		return err
	}
	if err := r.podFilter(ep, func(conn *nftables.Conn) error { return ep.addRemnantTables(conn, orphans) }); err != nil {
		return wrap(err, "nf_tables")
	}
	if err := r.redirectToRemnants(); err != nil {
		return err
	}
	if ep.deferred != nil {
		ep.deferred.closed = map[Connection]bool{}
		for _, o := range orphans {
			ep.deferred.closed[o.Connection] = true
		}
	}
	if ep.gate != 0 {
		return nil
	}
	return ep.eachBypass(ep.pod.RouteReplace)
}

// newRemnantID returns a random ID. Its low half is the priority of the remnant's filter, so it is not 0 and is unique on this
// host. The caller holds mu.
func (r *Router) newRemnantID() uint32 {
	for {
		id := rand.Uint32()
		if uint16(id) != 0 && !slices.ContainsFunc(r.withRemnants(), func(ep *endpoint) bool { return uint16(ep.remnant) == uint16(id) }) {
			return id
		}
	}
}

// remnantTables are in the pod's namespace. The first has the set of kept connections.
func remnantTables() []*nftables.Table {
	const name = "drover-remnant"
	return []*nftables.Table{{Name: name, Family: nftables.TableFamilyINet}, {Name: name, Family: nftables.TableFamilyNetdev}}
}

// addRemnantTables creates these chains:
//
//	chain output { type filter hook postrouting priority srcnat + 1
//	  oifname "lo" accept
//	  daddr . dport . sport @flows accept
//	  drop
//	}
//	chain ingress { type filter hook ingress device eth0
//	  ether saddr REMNANT meta pkttype set host
//	}
//
// "output" silences the sockets that have moved, above all when their processes are killed. "ingress" accepts the frames of
// detours, which have the host's MAC as their destination.
func (ep *endpoint) addRemnantTables(conn *nftables.Conn, orphans []Orphan) error {
	tables := remnantTables()
	out, in := filter{nft.Change{Conn: conn, Table: conn.AddTable(tables[0])}}, filter{nft.Change{Conn: conn, Table: conn.AddTable(tables[1])}}
	ep.acceptDetours(in, "eth0")
	output := out.sentChain()
	out.Rule(output, []expr.Any{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: nft.DeviceName("lo")}}, nft.Accept())
	sets := newFlowSets(out.Table, nil)
	for _, s := range sets {
		if err := conn.AddSet(s.Set, nil); err != nil {
			return err
		}
		out.Rule(output, s.load(false), []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID}}, nft.Accept())
	}
	out.Rule(output, nft.Drop())
	elements := make([]nftables.SetElement, len(orphans))
	for i, o := range orphans {
		elements[i] = nftables.SetElement{Key: o.key(), Timeout: RemnantLife}
	}
	return sets.fill(conn, elements)
}

// sentChain adds a chain that sees a pod's packets after its own NAT, as a [Connection] describes them.
func (f filter) sentChain() *nftables.Chain {
	return f.Chain("output", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, -1)
}

func (ep *endpoint) acceptDetours(in filter, device string) {
	in.Rule(in.ingressChain(device), []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: 6, Len: 6},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: remnantMAC(ep.remnant)},
		&expr.Immediate{Register: 1, Data: []byte{unix.PACKET_HOST}},
		&expr.Meta{Key: expr.MetaKeyPKTTYPE, SourceRegister: true, Register: 1},
	})
}

// eachBypass calls f with the routes that override the blackhole of a shut egress. Each covers half of an address family.
func (ep *endpoint) eachBypass(f func(*netlink.Route) error) error {
	eth0, err := ep.eth0()
	if err != nil {
		return err
	}
	var errs []error
	for _, addr := range ep.addrs {
		for _, first := range []byte{0, 0x80} {
			half, _ := netip.AddrFromSlice(append([]byte{first}, make([]byte, addr.BitLen()/8-1)...))
			rt := &netlink.Route{Dst: prefixOf(netip.PrefixFrom(half, 1)), LinkIndex: eth0.Attrs().Index, Gw: ipOf(gateway(addr)), Flags: int(netlink.FLAG_ONLINK)}
			if err := f(rt); !errors.Is(err, unix.ESRCH) {
				errs = append(errs, err)
			}
		}
	}
	return wrap(errors.Join(errs...), "setting the routes for closed connections")
}

// unkeep undoes keep. TendRemnants removes the filter on the overlay device. The caller holds op.
func (r *Router) unkeep(ep *endpoint) error {
	if ep.remnant == 0 {
		return nil
	}
	if err := ep.eachBypass(ep.pod.RouteDel); err != nil {
		return err
	}
	if err := r.removePodTables(ep, remnantTables()...); err != nil {
		return err
	}
	return r.note(ep, func(s *state) { s.remnant, s.epoch = 0, 0 })
}

// synConnection returns the connection of a frame that [synsToPod] has accepted.
func synConnection(frame []byte) (c Connection) {
	const start, ipv6Header = vnetHeader + 14, 40
	if len(frame) < start+ipv6Header { // also the size of the smallest IPv4 segment
		return c
	}
	ip := frame[start:]
	peer, size := netip.AddrFrom4([4]byte(ip[12:])), int(ip[0]&0xf)*4
	if ip[0]>>4 == 6 {
		peer, size = netip.AddrFrom16([16]byte(ip[8:])), ipv6Header
	}
	if len(ip) < size+4 {
		return c
	}
	return Connection{netip.AddrPortFrom(peer, binary.BigEndian.Uint16(ip[size:])), binary.BigEndian.Uint16(ip[size+2:])}
}
