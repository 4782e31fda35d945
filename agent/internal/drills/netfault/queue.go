package netfault

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/google/nftables/expr"
	mdnetlink "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// addQueue creates an ifb device with the fault's qdisc, and leads the table's chain of the same name into it. An ifb returns
// each packet to where it was taken from. So it works in both directions, and the host's own qdiscs stay as they are.
func addQueue(table, name string, f *droverv1.Fault) error {
	device := &netlink.Ifb{LinkAttrs: netlink.NewLinkAttrs()}
	device.Name = name
	if err := netlink.LinkAdd(device); err != nil {
		return fmt.Errorf("creating an ifb device: %w", err)
	}
	qdisc := qdiscOf(f, netlink.QdiscAttrs{LinkIndex: device.Index, Parent: netlink.HANDLE_ROOT})
	if err := netlink.QdiscAdd(qdisc); err != nil {
		return fmt.Errorf("creating a %s qdisc: %w", qdisc.Type(), err)
	}
	if err := netlink.LinkSetUp(device); err != nil {
		return err
	}
	if err := addForwardRule(table, name, device.Index); err != nil {
		return fmt.Errorf("forwarding to an ifb device: %w", err)
	}
	return nil
}

func qdiscOf(f *droverv1.Fault, at netlink.QdiscAttrs) netlink.Qdisc {
	if f.GetKind() == Delay {
		const packets = 10_000 // 120 ms at 1 Gbit/s; netem drops what exceeds it
		return netlink.NewNetem(at, netlink.NetemQdiscAttrs{Latency: uint32(f.GetDelay().AsDuration().Microseconds()), Limit: packets})
	}
	// The bucket holds 10 ms of traffic, and the queue 100 ms.
	const jumboFrame, maxBurst = 9216, 16 << 20
	rate := f.GetBitsPerSecond() / 8
	burst := uint32(min(max(rate/100, jumboFrame), maxBurst))
	return &netlink.Tbf{QdiscAttrs: at, Rate: rate, Buffer: netlink.Xmittime(rate, burst), Limit: 10 * burst}
}

// addForwardRule adds the rule "fwd to DEVICE", for which package nftables has no expression.
func addForwardRule(table, chain string, device int) error {
	rule := mdnetlink.NewAttributeEncoder()
	rule.ByteOrder = binary.BigEndian
	rule.String(unix.NFTA_RULE_TABLE, table)
	rule.String(unix.NFTA_RULE_CHAIN, chain)
	rule.Nested(unix.NFTA_RULE_EXPRESSIONS, func(list *mdnetlink.AttributeEncoder) error {
		list.Do(unix.NLA_F_NESTED|unix.NFTA_LIST_ELEM, func() ([]byte, error) {
			return expr.Marshal(unix.NFPROTO_NETDEV, &expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, uint32(device))})
		})
		list.Nested(unix.NFTA_LIST_ELEM, func(fwd *mdnetlink.AttributeEncoder) error {
			fwd.String(unix.NFTA_EXPR_NAME, "fwd")
			fwd.Nested(unix.NFTA_EXPR_DATA, func(data *mdnetlink.AttributeEncoder) error {
				data.Uint32(unix.NFTA_FWD_SREG_DEV, 1)
				return nil
			})
			return nil
		})
		return nil
	})
	attributes, err := rule.Encode()
	if err != nil {
		return err
	}
	conn, err := mdnetlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return err
	}
	defer conn.Close()
	message := func(kind mdnetlink.HeaderType, flags mdnetlink.HeaderFlags, data []byte) mdnetlink.Message {
		nfgenmsg := []byte{unix.NFPROTO_NETDEV, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
		return mdnetlink.Message{Header: mdnetlink.Header{Type: kind, Flags: mdnetlink.Request | flags}, Data: append(nfgenmsg, data...)}
	}
	_, err = conn.SendMessages([]mdnetlink.Message{
		message(unix.NFNL_MSG_BATCH_BEGIN, 0, nil),
		message(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWRULE, mdnetlink.Create|mdnetlink.Acknowledge, attributes),
		message(unix.NFNL_MSG_BATCH_END, 0, nil),
	})
	if err == nil {
		_, err = conn.Receive()
	}
	return err
}

func removeQueues(match func(name string) bool) error {
	const attempts = 10 // a device that changes during the listing interrupts it
	links, err := netlink.LinkList()
	for i := 1; i < attempts && errors.Is(err, netlink.ErrDumpInterrupted); i++ {
		links, err = netlink.LinkList()
	}
	for _, link := range links {
		if link.Type() == "ifb" && match(link.Attrs().Name) {
			if failed := netlink.LinkDel(link); !errors.Is(failed, unix.ENODEV) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}
