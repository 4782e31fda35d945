package route

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// This file is the owner's side of "Closing connections" in DESIGN.md.

const (
	// maxDetours limits the connections of one pod that other namespaces finish.
	maxDetours = 1 << 18
	// detourTTL is the TTL of a packet on its detour. Packets with a lower one take no detour. So if the remnant is gone and the
	// packet is routed back, it reaches the pod, which answers with a reset.
	detourTTL = 5
)

// Detour sends the packets of a connection to the remnant that finishes it.
type Detour struct {
	Connection
	Node    netip.Addr    `json:"node"` // underlay address of the remnant's host
	Remnant uint32        `json:"remnant"`
	Left    time.Duration `json:"left"` // until it expires
}

// ReadDetours decodes and checks a JSON list of detours.
func ReadDetours(r io.Reader) (all []Detour, err error) {
	const maxEntry = 160 // bytes
	const reading = "reading the list of closing connections"
	list := json.NewDecoder(io.LimitReader(r, maxDetours*maxEntry))
	if start, err := list.Token(); err != nil || start == nil { // null is an empty list
		return nil, wrap(err, reading)
	} else if start != json.Delim('[') {
		return nil, errors.New(reading + ": it is not a JSON array")
	}
	for list.More() { // one at a time, because an entry can be much larger than its text
		if len(all) == maxDetours {
			return nil, fmt.Errorf("the list of closing connections has more than %d entries", maxDetours)
		}
		var d Detour
		if err := list.Decode(&d); err != nil {
			return nil, wrap(err, reading)
		}
		if !d.Peer.IsValid() || !d.Node.Is4() || d.Left < time.Millisecond || d.Left > RemnantLife {
			return nil, fmt.Errorf("the list of closing connections has an invalid entry for port %d", d.Port)
		}
		all = append(all, d)
	}
	if _, err := list.Token(); err != nil {
		return nil, wrap(err, reading)
	}
	return all, nil
}

func detourTable() *nftables.Table {
	return &nftables.Table{Name: "drover-detours", Family: nftables.TableFamilyNetdev}
}

// detourSets map a connection to the destination and source MAC of its detour, each padded to eight bytes.
func detourSets() flowSets {
	return newFlowSets(detourTable(), new(nftables.MustConcatSetType(nftables.TypeEtherAddr, nftables.TypeEtherAddr)))
}

// AddDetours makes a held pod send the packets of these connections to their remnants, including those that are already queued.
// It does nothing if the pod has been released or already has its detours.
func (r *Router) AddDetours(uid string, all []Detour) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return wrap(ep.use(func() error {
		if !ep.held || ep.detoursAdded {
			return nil
		}
		if err := r.note(ep, func(s *state) { s.hasDetours = true }); err != nil {
			return err
		}
		ep.detoursEnd = time.Time{}
		elements := make([]nftables.SetElement, len(all))
		for i, d := range all {
			to, macs := vtepMAC(d.Node), make([]byte, 16)
			if d.Node == r.cfg.Underlay {
				to = gatewayMAC()
			}
			copy(macs, to)
			copy(macs[8:], remnantMAC(d.Remnant))
			elements[i] = nftables.SetElement{Key: d.key(), Val: macs, Timeout: d.Left}
			if end := time.Now().Add(d.Left); end.After(ep.detoursEnd) {
				ep.detoursEnd = end
			}
		}
		if err := r.redirectDetours(ep); err != nil {
			return err
		}
		err := r.podFilter(ep, func(conn *nftables.Conn) error { return ep.addDetourTable(conn, elements) })
		ep.detoursAdded = err == nil
		return err
	}), "redirecting the closing connections of pod %s", uid)
}

// addDetourTable creates a table with these rules for each family, where KEY is saddr . sport . dport:
//
//	chain ingress { type filter hook ingress device eth0
//	  tcp flags & syn != 0 delete @flows { KEY } accept
//	  ttl >= 5 ether daddr . ether saddr set KEY map @flows ttl set 5 dup to eth0 drop
//	}
//
// The first rule ends a detour when a new connection uses the same ports.
func (ep *endpoint) addDetourTable(conn *nftables.Conn, elements []nftables.SetElement) error {
	const macs, sourceMAC = 3, unix.NFT_REG32_10 // register 3 starts at NFT_REG32_08
	eth0, err := ep.eth0()
	if err != nil {
		return err
	}
	f, sets := filter{nft.Change{Conn: conn, Table: detourTable()}}, detourSets()
	conn.AddTable(f.Table)
	chain := f.ingressChain("eth0")
	conn.FlushChain(chain) // an earlier agent may have added the rules
	for _, s := range sets {
		if err := conn.AddSet(s.Set, nil); err != nil {
			return err
		}
		find := []expr.Any{&expr.Lookup{SourceRegister: 1, DestRegister: macs, IsDestRegSet: true, SetName: s.Name, SetID: s.ID}}
		f.Rule(chain, s.load(true), find, []expr.Any{
			&expr.Payload{DestRegister: 4, Base: expr.PayloadBaseTransportHeader, Offset: 13, Len: 1},
			&expr.Bitwise{SourceRegister: 4, DestRegister: 4, Len: 1, Mask: []byte{nft.SYN}, Xor: []byte{0}},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 4, Data: []byte{0}},
			&expr.Dynset{Operation: dynsetDelete, SrcRegKey: 1, SrcRegData: macs, SetName: s.Name, SetID: s.ID},
		}, nft.Accept())
		f.Rule(chain, s.load(true), find, s.limitTTL(), []expr.Any{
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: macs, Base: expr.PayloadBaseLLHeader, Offset: 0, Len: 6},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: sourceMAC, Base: expr.PayloadBaseLLHeader, Offset: 6, Len: 6},
			&expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, uint32(eth0.Attrs().Index))},
			&expr.Dup{RegDev: 1, IsRegDevSet: true},
		}, nft.Drop())
	}
	return wrap(sets.fill(conn, elements), "nf_tables with nft_dup_netdev")
}

// dynsetDelete is NFT_DYNSET_OP_DELETE (linux/netfilter/nf_tables.h).
const dynsetDelete = 2

// limitTTL matches TCP packets with a TTL of at least detourTTL, and lowers it to that.
func (s flowSet) limitTTL() []expr.Any {
	write := &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 7, Len: 1}
	value := []byte{detourTTL}
	if s.ethertype == unix.ETH_P_IP { // the checksum is updated in 16-bit words, so the protocol is written too
		write.Offset, write.Len, write.CsumType, write.CsumOffset = 8, 2, expr.CsumTypeInet, 10
		value = append(value, unix.IPPROTO_TCP)
	}
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: write.Offset, Len: 1},
		&expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: []byte{detourTTL}},
		&expr.Immediate{Register: 1, Data: value},
		write,
	}
}

// detours reads a pod's detours back from the kernel. The caller holds op.
func (r *Router) detours(ep *endpoint) (all []Detour, err error) {
	if !ep.hasDetours {
		return nil, nil
	}
	err = r.podFilter(ep, func(conn *nftables.Conn) error {
		elements, err := detourSets().read(conn)
		for c, e := range elements {
			if len(e.Val) != 16 || e.Expires < time.Millisecond {
				continue
			}
			d := Detour{Connection: c, Node: netip.AddrFrom4([4]byte(e.Val[2:])), Remnant: binary.BigEndian.Uint32(e.Val[10:]), Left: min(e.Expires, RemnantLife)}
			if bytes.HasPrefix(e.Val, gatewayMAC()) {
				d.Node = r.cfg.Underlay
			}
			all = append(all, d)
		}
		return err
	})
	return all, wrap(err, "reading its detours")
}

// expireDetours removes the rules for detours once all have expired. The caller holds op.
func (r *Router) expireDetours(ep *endpoint) error {
	if !ep.hasDetours || time.Now().Before(ep.detoursEnd) {
		return nil
	}
	if ep.detoursEnd.IsZero() { // an earlier agent added them
		all, err := r.detours(ep)
		if err != nil {
			return err
		}
		if len(all) > 0 {
			ep.detoursEnd = time.Now().Add(slices.MaxFunc(all, func(a, b Detour) int { return int((a.Left - b.Left).Milliseconds()) }).Left)
			return nil
		}
	}
	if err := errors.Join(r.removePodTables(ep, detourTable()), r.removeIngress(ep.device)); err != nil {
		return err
	}
	return r.note(ep, func(s *state) { s.hasDetours = false })
}
