package route

import (
	"errors"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// keepGateway copies the addresses of the host's end of a plugin's device to the overlay device. With ptp, only such ends have the
// address from which the host connects to its pods, so those connections would hang once the last pod has left.
func (r *Router) keepGateway(plugin netlink.Link) error {
	if plugin.Type() != "veth" {
		return nil
	}
	end, err := r.host.LinkByIndex(plugin.Attrs().ParentIndex)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil
	}
	if err != nil || end.Type() != "veth" || end.Attrs().ParentIndex != plugin.Attrs().Index {
		return wrap(err, "looking for its gateway")
	}
	addrs, err1 := r.host.AddrList(end, netlink.FAMILY_V4)
	overlay, err2 := r.host.LinkByName(Device)
	err = errors.Join(err1, err2)
	for _, a := range addrs {
		if err == nil { // with this scope it is the source of no new connection
			err = r.host.AddrReplace(overlay, &netlink.Addr{IPNet: netOf(addrOf(a.IP)), Scope: unix.RT_SCOPE_HOST})
		}
	}
	return wrap(err, "keeping the address of its gateway")
}
