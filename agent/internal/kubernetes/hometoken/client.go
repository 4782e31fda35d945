package hometoken

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/state"
)

// TalksToAPIServer reports whether a network namespace has a connection to the API server of a node's cluster. A client that has
// made a request within the last minute has one: it keeps it open, or its socket is in TIME_WAIT.
func TalksToAPIServer(namespace string, k state.KubernetesNode) (bool, error) {
	ns, err := netns.GetFromPath(namespace)
	if err != nil {
		return false, fmt.Errorf("opening the pod's network namespace: %w", err)
	}
	defer ns.Close()
	h, err := netlink.NewHandleAt(ns, unix.NETLINK_INET_DIAG)
	if err != nil {
		return false, fmt.Errorf("listing the pod's connections: %w", err)
	}
	defer h.Close()
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // Java uses IPv6 sockets for IPv4 too
		sockets, err := h.SocketDiagTCP(family)
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return false, fmt.Errorf("listing the pod's connections: %w", err)
		}
		for _, s := range sockets {
			addr, _ := netip.AddrFromSlice(s.ID.Destination)
			to := netip.AddrPortFrom(addr.Unmap(), s.ID.DestinationPort)
			if to.IsValid() && (to == k.APIService || slices.Contains(k.APIEndpoints, to)) {
				return true, nil
			}
		}
	}
	return false, nil
}
