package netfault

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	namePrefix  = "drill"
	counterName = "hits"
	udpHeader   = 8 // bytes
)

// ourName matches the names of this package's tables and devices.
var ourName = regexp.MustCompile(`^` + namePrefix + `[0-9a-f]{8}(-[io])?$`)

// nameOf leaves two of the 15 characters of a device name for the direction.
func nameOf(id string) string { return fmt.Sprintf("%s%.4x", namePrefix, sha256.Sum256([]byte(id))) }

// table is a transaction that creates or replaces an nftables table with one counter.
type table struct {
	conn  *nftables.Conn
	table *nftables.Table
}

func newTable(name string, family nftables.TableFamily) (table, error) {
	const buffer = 4 << 20 // a transaction is one message, and has maxPeers peers
	conn, err := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetWriteBuffer(buffer), c.SetReadBuffer(buffer))
	}))
	if err != nil {
		return table{}, err
	}
	t := conn.AddTable(&nftables.Table{Name: name, Family: family})
	conn.DelTable(t)
	conn.AddTable(t)
	conn.AddObj(&nftables.CounterObj{Table: t, Name: counterName})
	return table{conn: conn, table: t}, nil
}

func (t table) addChain(name, device string, hook *nftables.ChainHook, priority *nftables.ChainPriority) *nftables.Chain {
	return t.conn.AddChain(&nftables.Chain{Name: name, Table: t.table, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: priority, Device: device})
}

func (t table) addRule(chain *nftables.Chain, parts ...[]expr.Any) {
	t.conn.AddRule(&nftables.Rule{Table: t.table, Chain: chain, Exprs: slices.Concat(parts...)})
}

func (t table) addSet(name string, key nftables.SetDatatype, elements []nftables.SetElement, timeout time.Duration) (*nftables.Set, error) {
	const tick = 10 * time.Millisecond // the kernel rounds down to its ticks, and zero ticks never expire
	set := &nftables.Set{Table: t.table, Name: name, KeyType: key, HasTimeout: true, Timeout: max(timeout, tick)}
	err := t.conn.AddSet(set, nil)
	for chunk := range slices.Chunk(elements, 1000) { // a netlink attribute has at most 64 KiB
		err = errors.Join(err, t.conn.SetAddElements(set, chunk))
	}
	return set, err
}

func readCounter(name string, family nftables.TableFamily) (uint64, error) {
	object, err := new(nftables.Conn).GetObject(&nftables.CounterObj{Table: &nftables.Table{Name: name, Family: family}, Name: counterName})
	if err != nil {
		return 0, fmt.Errorf("reading the nftables table %s, which a firewall reload may have removed: %w", name, err)
	}
	counter, ok := object.(*nftables.CounterObj)
	if !ok {
		return 0, fmt.Errorf("the nftables table %s has no counter", name)
	}
	return counter.Packets, nil
}

func removeTables(match func(name string) bool) error {
	conn := new(nftables.Conn)
	tables, err := conn.ListTables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		if match(t.Name) {
			conn.DelTable(conn.AddTable(t)) // another process may have removed it since
		}
	}
	return conn.Flush()
}

func load(base expr.PayloadBase, offset, length uint32) []expr.Any {
	return []expr.Any{&expr.Payload{DestRegister: 1, Base: base, Offset: offset, Len: length}}
}

func equal(base expr.PayloadBase, offset uint32, data []byte) []expr.Any {
	return append(load(base, offset, uint32(len(data))), &expr.Cmp{Register: 1, Data: data})
}

func lookup(set *nftables.Set) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID}}
}

func ipv4() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyPROTOCOL, Register: 1}, &expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP)}}
}

func udp() []expr.Any {
	return append(ipv4(), &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_UDP}})
}

func toPort(port uint16) []expr.Any {
	return equal(expr.PayloadBaseTransportHeader, 2, binary.BigEndian.AppendUint16(nil, port))
}

func count() []expr.Any {
	return []expr.Any{&expr.Objref{Type: int(nftables.ObjTypeCounter), Name: counterName}}
}

func verdict(kind expr.VerdictKind) []expr.Any { return []expr.Any{&expr.Verdict{Kind: kind}} }
