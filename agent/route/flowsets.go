package route

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// flowSet is an nftables set of a pod's connections in one address family. Its elements expire by themselves.
type flowSet struct {
	*nftables.Set
	nft.Header
	ethertype uint16
}

// flowSets are the sets of one table: IPv4, then IPv6.
type flowSets [2]flowSet

// newFlowSets describes the sets of a table. With a value type, they are maps that rules may change.
func newFlowSets(t *nftables.Table, value *nftables.SetDatatype) flowSets {
	set := func(id uint32, name string, addr nftables.SetDatatype) *nftables.Set {
		s := &nftables.Set{Table: t, ID: id, Name: name, HasTimeout: true, Size: maxDetours}
		s.KeyType = nftables.MustConcatSetType(addr, nftables.TypeInetService, nftables.TypeInetService)
		if value != nil {
			s.IsMap, s.Dynamic, s.DataType = true, true, *value
		}
		return s
	}
	return flowSets{
		{set(1, "flows4", nftables.TypeIPAddr), nft.HeaderOf(netip.IPv4Unspecified()), unix.ETH_P_IP},
		{set(2, "flows6", nftables.TypeIP6Addr), nft.HeaderOf(netip.IPv6Unspecified()), unix.ETH_P_IPV6},
	}
}

// key returns a connection as the key of a set. Each field is padded to four bytes.
func (c Connection) key() []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint32(c.Peer.Addr().AsSlice(), uint32(c.Peer.Port())<<16), uint32(c.Port)<<16)
}

// connectionOf undoes [Connection.key].
func (s flowSet) connectionOf(key []byte) (c Connection, ok bool) {
	if len(key) != int(s.AddrSize)+8 {
		return c, false
	}
	addr, _ := netip.AddrFromSlice(key[:s.AddrSize])
	return Connection{netip.AddrPortFrom(addr, binary.BigEndian.Uint16(key[s.AddrSize:])), binary.BigEndian.Uint16(key[s.AddrSize+4:])}, true
}

// load matches TCP packets of the set's family, and loads their key into register 1.
func (s flowSet) load(toPod bool) []expr.Any {
	peer, peerPort, podPort := s.DestinationOffset, uint32(2), uint32(0)
	if toPod {
		peer, peerPort, podPort = s.SourceOffset, 0, 2
	}
	next := unix.NFT_REG32_00 + s.AddrSize/4
	return slices.Concat([]expr.Any{
		&expr.Meta{Key: expr.MetaKeyPROTOCOL, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.BigEndian.AppendUint16(nil, s.ethertype)},
	}, nft.Protocol(unix.IPPROTO_TCP), []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: peer, Len: s.AddrSize},
		&expr.Payload{DestRegister: next, Base: expr.PayloadBaseTransportHeader, Offset: peerPort, Len: 2},
		&expr.Payload{DestRegister: next + 1, Base: expr.PayloadBaseTransportHeader, Offset: podPort, Len: 2},
	})
}

// fill sends the pending changes of conn, and adds each element to the set of its family.
func (sets flowSets) fill(conn *nftables.Conn, elements []nftables.SetElement) error {
	for _, s := range sets {
		own := slices.DeleteFunc(slices.Clone(elements), func(e nftables.SetElement) bool { return len(e.Key) != int(s.KeyType.Bytes) })
		if err := nft.AddElements(conn, s.Set, own); err != nil {
			return err
		}
	}
	return conn.Flush()
}

// read returns the elements that have not expired. It returns none if the table does not exist.
func (sets flowSets) read(conn *nftables.Conn) (map[Connection]nftables.SetElement, error) {
	all, table := map[Connection]nftables.SetElement{}, sets[0].Table
	tables, err := conn.ListTablesOfFamily(table.Family)
	if err != nil || !slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == table.Name }) {
		return all, err
	}
	for _, s := range sets {
		elements, err := conn.GetSetElements(s.Set)
		if err != nil {
			return nil, err
		}
		for _, e := range elements {
			if c, ok := s.connectionOf(e.Key); ok {
				all[c] = e
			}
		}
	}
	return all, nil
}

// podFilter calls f with an nftables connection in a pod's namespace. The connection is closed in the background, because that
// can take a kernel grace period and the pod may be frozen. The caller holds op.
func (r *Router) podFilter(ep *endpoint, f func(*nftables.Conn) error) error {
	conn, err := nftables.New(nftables.WithNetNSFd(int(ep.ns)), nftables.AsLasting())
	if err != nil {
		return err
	}
	defer r.closing.Go(func() { _ = conn.CloseLasting() })
	return f(conn)
}

// removePodTables removes tables from a pod's namespace, if they exist. The caller holds op.
func (r *Router) removePodTables(ep *endpoint, tables ...*nftables.Table) error {
	return r.podFilter(ep, func(conn *nftables.Conn) error {
		for _, t := range tables {
			conn.AddTable(t)
			conn.DelTable(t)
		}
		if err := conn.Flush(); !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
		return nil
	})
}

// ingressChain adds a chain that sees every frame that arrives in a pod's namespace.
func (f filter) ingressChain(device string) *nftables.Chain {
	name := "ingress"
	if device != "eth0" {
		name += "-" + device
	}
	return f.Conn.AddChain(&nftables.Chain{
		Name: name, Table: f.Table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookIngress, Priority: nftables.ChainPriorityFilter, Device: device,
	})
}
