package conntrack

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Message types of ctnetlink.
const msgNew, msgGet, msgDelete = 0, 1, 2

// Table is the connection tracking table of a network namespace.
type Table struct{ conn *netlink.Conn }

// Open opens the table of the network namespace with that descriptor, or of the process if it is 0. The caller closes it.
func Open(netns int) (Table, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: netns})
	if err != nil {
		return Table{}, fmt.Errorf("opening the table of tracked connections: %w", err)
	}
	return Table{conn}, nil
}

// Close releases the socket. That can take a grace period of the kernel.
func (t Table) Close() error { return t.conn.Close() }

func (t Table) request(kind uint16, flags netlink.HeaderFlags, fill func(*netlink.AttributeEncoder)) ([]netlink.Message, error) {
	e := netlink.NewAttributeEncoder()
	e.ByteOrder = binary.BigEndian
	fill(e)
	attributes, err := e.Encode()
	if err != nil {
		return nil, err
	}
	return t.conn.Execute(netlink.Message{
		Header: netlink.Header{Type: netlink.HeaderType(unix.NFNL_SUBSYS_CTNETLINK<<8 | kind), Flags: netlink.Request | flags},
		Data:   append([]byte{unix.AF_INET, unix.NFNETLINK_V0, 0, 0}, attributes...),
	})
}

// Of returns the TCP and UDP flows in which addr sends. The kernel filters them, since Linux 5.8.
func (t Table) Of(addr netip.Addr) (all []Flow, err error) {
	const headerSize, bySource = 4, 1 // struct nfgenmsg; CTA_FILTER_FLAG_CTA_IP_SRC
	for _, direction := range []uint16{ctaOrig, ctaReply} {
		answers, err := t.request(msgGet, netlink.Dump, func(e *netlink.AttributeEncoder) {
			nest(e, direction, func(e *netlink.AttributeEncoder) {
				nest(e, tupleIP, func(e *netlink.AttributeEncoder) { e.Bytes(ipSrc, addr.AsSlice()) })
			})
			// The flags of a direction have the type of its tuple.
			nest(e, ctaFilter, func(e *netlink.AttributeEncoder) { e.Bytes(direction, binary.NativeEndian.AppendUint32(nil, bySource)) })
		})
		if err != nil {
			return nil, fmt.Errorf("listing the tracked connections of %v (nf_conntrack_netlink): %w", addr, err)
		}
		for _, m := range answers {
			f, ok, err := decode(m.Data[min(headerSize, len(m.Data)):])
			if err != nil {
				return nil, err
			}
			opened := f.Orig.Src.Addr() == addr
			if ok && (direction == ctaOrig && opened || direction == ctaReply && !opened && f.Reply.Src.Addr() == addr) {
				all = append(all, f)
			}
		}
	}
	return all, nil
}

// Put adds a flow, in place of those that have one of its tuples. Its source NAT is not tied to a device, as masquerading is.
func (t Table) Put(f Flow) (err error) {
	const attempts = 8 // a packet may create another entry meanwhile
	for range attempts {
		if _, err = t.request(msgNew, netlink.Create|netlink.Excl|netlink.Acknowledge, f.encode); !errors.Is(err, unix.EEXIST) {
			break
		}
		if err := t.Delete(f); err != nil {
			return err
		}
	}
	if err != nil {
		return fmt.Errorf("tracking the connection from %v to %v: %w", f.Orig.Src, f.Orig.Dst, err)
	}
	return nil
}

// Delete removes the flows that have one of f's tuples, in either direction.
func (t Table) Delete(f Flow) error {
	for _, tuple := range []Tuple{f.Orig, f.Reply} {
		_, err := t.request(msgDelete, netlink.Acknowledge, func(e *netlink.AttributeEncoder) { tuple.encode(e, ctaOrig, f.Protocol) })
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("forgetting the connection from %v to %v: %w", f.Orig.Src, f.Orig.Dst, err)
		}
	}
	return nil
}
