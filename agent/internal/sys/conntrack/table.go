package conntrack

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Message types of ctnetlink.
const msgNew, msgGet, msgDelete = 0, 1, 2

// headerSize is that of struct nfgenmsg.
const headerSize = 4

// ErrUnsupported means that the kernel can't list its tracked connections.
var ErrUnsupported = errors.New("the kernel lacks the module nf_conntrack_netlink")

// Table is the connection tracking table of a network namespace.
type Table struct {
	conn  *netlink.Conn // nil on a kernel without nfnetlink, where an agent must still start
	zoned bool          // it lists the flows of all other zones, instead of the default one's
}

// Open opens the table of the network namespace with that descriptor, or of the process if it is 0. The caller closes it.
func Open(netns int) (Table, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: netns})
	if errors.Is(err, unix.EPROTONOSUPPORT) {
		return Table{}, nil
	} else if err != nil {
		return Table{}, fmt.Errorf("opening the table of tracked connections: %w", err)
	}
	return Table{conn: conn}, nil
}

// Close releases the socket. That can take a grace period of the kernel.
func (t Table) Close() error {
	if t.conn == nil {
		return nil
	}
	return t.conn.Close()
}

// request sends a message about the family of addr, or about all families if it is the zero address.
func (t Table) request(kind uint16, addr netip.Addr, flags netlink.HeaderFlags, fill func(*netlink.AttributeEncoder)) ([]netlink.Message, error) {
	if t.conn == nil {
		return nil, ErrUnsupported
	}
	e := netlink.NewAttributeEncoder()
	e.ByteOrder = binary.BigEndian
	fill(e)
	attributes, err := e.Encode()
	if err != nil {
		return nil, err
	}
	family := map[int]byte{32: unix.AF_INET, 128: unix.AF_INET6}[addr.BitLen()]
	return t.conn.Execute(netlink.Message{
		Header: netlink.Header{Type: netlink.HeaderType(unix.NFNL_SUBSYS_CTNETLINK<<8 | kind), Flags: netlink.Request | flags},
		Data:   append([]byte{family, unix.NFNETLINK_V0, 0, 0}, attributes...),
	})
}

// list returns the TCP and UDP flows of the family of addr that pass a filter.
func (t Table) list(addr netip.Addr, fill func(*netlink.AttributeEncoder)) (all []Flow, err error) {
	answers, err := t.request(msgGet, addr, netlink.Dump, fill)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOPNOTSUPP) {
		return nil, ErrUnsupported
	} else if err != nil {
		return nil, fmt.Errorf("reading tracked connections (nf_conntrack_netlink): %w", err)
	}
	for _, m := range answers {
		if f, ok, err := decode(m.Data[min(headerSize, len(m.Data)):]); err != nil {
			return nil, err
		} else if ok && f.zoned == t.zoned {
			all = append(all, f)
		}
	}
	return all, nil
}

// All returns the TCP and UDP flows.
func (t Table) All() ([]Flow, error) {
	return t.list(netip.Addr{}, func(*netlink.AttributeEncoder) {})
}

// isSmall guesses whether decoding all entries is faster than a second listing. For each listing the kernel visits every bucket
// of its hash table, which takes milliseconds.
func isSmall() bool {
	const few = 1000
	n, err := count() // a wrong guess only costs time
	return err == nil && n <= few
}

// count returns the number of entries in the calling thread's network namespace.
func count() (int, error) {
	text, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_count")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// sentBy keeps the flows in which one of addrs sends.
func sentBy(flows []Flow, addrs ...netip.Addr) []Flow {
	return slices.DeleteFunc(flows, func(f Flow) bool {
		return !slices.Contains(addrs, f.Orig.Src.Addr()) && !slices.Contains(addrs, f.Reply.Src.Addr())
	})
}

// Of returns the TCP and UDP flows in which one of addrs sends.
func (t Table) Of(addrs ...netip.Addr) ([]Flow, error) {
	if !isSmall() {
		return t.filtered(addrs)
	}
	all, err := t.All()
	return sentBy(all, addrs...), err
}

// filtered is Of for a large table. The kernel filters the flows of IPv4, since Linux 5.8.
func (t Table) filtered(addrs []netip.Addr) (all []Flow, err error) {
	const bySource = 1 // CTA_FILTER_FLAG_CTA_IP_SRC
	for _, addr := range addrs {
		if addr.Is6() {
			found, err := t.list(addr, func(*netlink.AttributeEncoder) {})
			if err != nil {
				return nil, err
			}
			all = append(all, sentBy(found, addr)...)
			continue
		}
		for _, direction := range []uint16{ctaOrig, ctaReply} {
			found, err := t.list(addr, func(e *netlink.AttributeEncoder) {
				nest(e, direction, func(e *netlink.AttributeEncoder) {
					nest(e, tupleIP, func(e *netlink.AttributeEncoder) { e.Bytes(ipSrc, addr.AsSlice()) })
				})
				// The flags of a direction have the type of its tuple.
				nest(e, ctaFilter, func(e *netlink.AttributeEncoder) { e.Bytes(direction, binary.NativeEndian.AppendUint32(nil, bySource)) })
			})
			if err != nil {
				return nil, err
			}
			for _, f := range found {
				if opened := f.Orig.Src.Addr() == addr; direction == ctaOrig && opened || direction == ctaReply && !opened && f.Reply.Src.Addr() == addr {
					all = append(all, f)
				}
			}
		}
	}
	return all, nil
}

// Put adds a flow, in place of those that have one of its tuples. Its source NAT is not tied to a device, as masquerading is.
func (t Table) Put(f Flow) (err error) {
	const attempts = 8 // a packet may create another entry meanwhile
	for range attempts {
		if err = t.create(f); !errors.Is(err, unix.EEXIST) {
			break
		}
		if err := t.Delete(f); err != nil {
			return err
		}
	}
	return err
}

// Add adds a flow, unless an entry has one of its tuples.
func (t Table) Add(f Flow) error {
	if err := t.create(f); !errors.Is(err, unix.EEXIST) {
		return err
	}
	return nil
}

func (t Table) create(f Flow) error {
	if _, err := t.request(msgNew, f.Orig.Src.Addr(), netlink.Create|netlink.Excl|netlink.Acknowledge, f.encode); err != nil {
		return fmt.Errorf("tracking the connection from %v to %v: %w", f.Orig.Src, f.Orig.Dst, err)
	}
	return nil
}

// Update sets the state and the timeout of a flow, if it still exists. Unlike with Put, no packet can miss the entry.
func (t Table) Update(f Flow) error {
	_, err := t.request(msgNew, f.Orig.Src.Addr(), netlink.Acknowledge, func(e *netlink.AttributeEncoder) {
		f.Orig.encode(e, ctaOrig, f.Protocol)
		e.Uint32(ctaTimeout, f.Timeout)
		f.encodeState(e)
	})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("updating the connection from %v to %v: %w", f.Orig.Src, f.Orig.Dst, err)
	}
	return nil
}

// Delete removes the flows that have one of f's tuples, in either direction.
func (t Table) Delete(f Flow) error {
	for _, tuple := range []Tuple{f.Orig, f.Reply} {
		_, err := t.request(msgDelete, tuple.Src.Addr(), netlink.Acknowledge, func(e *netlink.AttributeEncoder) { tuple.encode(e, ctaOrig, f.Protocol) })
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("forgetting the connection from %v to %v: %w", f.Orig.Src, f.Orig.Dst, err)
		}
	}
	return nil
}
