package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// vxlanPort is the default VXLAN port inside WireGuard tunnels.
const vxlanPort = 4789

func tryOverlayPort(cfg Config) error {
	if cfg.Overlay != state.WireGuard {
		return tryVXLANPort(int(cfg.OverlayPort))
	}
	for slot := range 2 {
		if err := tryTunnelPort(fmt.Sprint("drover-wg", slot), int(cfg.OverlayPort)+slot); err != nil {
			return err
		}
	}
	return tryVXLANPort(int(cmp.Or(cfg.InnerPort, vxlanPort)))
}

// tryTunnelPort checks that a port is free, unless drover's own device already uses it.
func tryTunnelPort(device string, port int) error {
	if link, err := netlink.LinkByName(device); err == nil && link.Attrs().RawFlags&unix.IFF_UP != 0 {
		return nil
	}
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{Port: port})
	if err != nil {
		return fmt.Errorf("UDP port %d, for WireGuard: %w", port, errors.Unwrap(err))
	}
	return socket.Close()
}

// tryVXLANPort creates a VXLAN device whose socket is in the host's namespace and whose link is in a temporary one. Some VXLAN
// devices can share a port (drover's and Docker Swarm's do) and others can't, so only the kernel can decide.
func tryVXLANPort(port int) error {
	here, err := netns.Get()
	if err != nil {
		return fmt.Errorf("opening the host's network namespace: %w", err)
	}
	defer here.Close()
	return inNamespaces(unix.CLONE_NEWNET, func() error {
		host, err := netlink.NewHandleAt(here, unix.NETLINK_ROUTE)
		if err != nil {
			return fmt.Errorf("opening netlink: %w", err)
		}
		defer host.Close()
		there, err := netns.Get()
		if err != nil {
			return err
		}
		defer there.Close()
		attrs := netlink.LinkAttrs{Name: "probe0", Namespace: netlink.NsFd(there)}
		err = host.LinkAdd(&netlink.Vxlan{LinkAttrs: attrs, VxlanId: 1<<24 - 1, Port: port})
		if errors.Is(err, unix.EEXIST) { // another doctor is running the same test
			return nil
		} else if err != nil {
			return explain(err)
		}
		probe, err := netlink.LinkByName(attrs.Name)
		if err != nil {
			return err
		}
		if err = netlink.LinkSetUp(probe); err != nil {
			err = fmt.Errorf("UDP port %d, for VXLAN: %w", port, err)
		}
		return errors.Join(err, netlink.LinkDel(probe)) // otherwise the port stays bound until the namespace is gone
	})
}
