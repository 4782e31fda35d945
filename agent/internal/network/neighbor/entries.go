package neighbor

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// protocol marks drover's entries, with the same number as its routes. The netlink library has no field for it.
const protocol = 88

// An entry is a proxy neighbor entry.
type entry struct {
	device int
	addr   netip.Addr
}

// Remove deletes all of drover's proxy entries from this host.
func Remove() error { return setEntries(0, nil) }

// setEntries makes addrs on device drover's only entries.
func setEntries(device int, addrs []netip.Addr) error {
	stale, err := ownEntries()
	if err != nil {
		return fmt.Errorf("listing proxy neighbor entries: %w", err)
	}
	var errs []error
	for _, addr := range addrs {
		if e := (entry{device, addr}); stale[e] {
			delete(stale, e)
		} else {
			errs = append(errs, e.change(unix.RTM_NEWNEIGH, unix.NLM_F_CREATE))
		}
	}
	for e := range stale {
		errs = append(errs, e.change(unix.RTM_DELNEIGH, 0))
	}
	return errors.Join(errs...)
}

func (e entry) change(command, flags int) error {
	request := nl.NewNetlinkRequest(command, flags|unix.NLM_F_ACK)
	request.AddData(&netlink.Ndmsg{Family: uint8(nl.GetIPFamily(e.addr.AsSlice())), Index: uint32(e.device), Flags: unix.NTF_PROXY})
	request.AddData(nl.NewRtAttr(netlink.NDA_DST, e.addr.AsSlice()))
	request.AddData(nl.NewRtAttr(netlink.NDA_PROTOCOL, []byte{protocol}))
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("changing the proxy neighbor entry of %s: %w", e.addr, err)
	}
	return nil
}

func ownEntries() (map[entry]bool, error) {
	request := nl.NewNetlinkRequest(unix.RTM_GETNEIGH, unix.NLM_F_DUMP)
	request.AddData(&netlink.Ndmsg{Flags: unix.NTF_PROXY})
	messages, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGH)
	if err != nil {
		return nil, err
	}
	own := map[entry]bool{}
	for _, message := range messages {
		n, err := netlink.NeighDeserialize(message)
		if err != nil {
			return nil, err
		}
		attributes, err := nl.ParseRouteAttrAsMap(message[unix.SizeofNdMsg:])
		if err != nil {
			return nil, err
		}
		if addr, ok := netip.AddrFromSlice(n.IP); ok && slices.Equal(attributes[netlink.NDA_PROTOCOL].Value, []byte{protocol}) {
			own[entry{n.LinkIndex, addr}] = true
		}
	}
	return own, nil
}
