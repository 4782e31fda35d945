package state

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"sort"

	"github.com/drover-mesh/drover/state/internal/table"
)

// An IPFamily restricts a pod to one address family. "" means every family that the mesh has.
type IPFamily string

// The families, as Kubernetes spells them.
const (
	IPv4 IPFamily = "IPv4"
	IPv6 IPFamily = "IPv6"
)

// addresses allocates the addresses of a new pod, or returns why it can't.
func (m *Machine) addresses(c CreatePod) (addr, addr6 netip.Addr, reason string) {
	if c.Checkpoint != "" {
		addr, reason = inIPv4(c.Addr), m.checkAddress(c)
	} else if free, ok := m.nextAddress(c.Name); ok {
		addr = free
	} else {
		reason = fmt.Sprintf("no address is left in the pod CIDR %s for pod %s", m.t.podCIDR, c.Name)
	}
	switch {
	case reason != "" || c.Family == IPv4 || c.Family == "" && !m.t.podCIDR6.IsValid():
		return addr, addr6, reason
	case !m.t.podCIDR6.IsValid():
		return addr, addr6, fmt.Sprintf("pod %s is to have an IPv6 address, and the mesh has no network for those: see podCIDR6 in the agent's configuration", c.Name)
	case c.Family == IPv6:
		return m.inIPv6(addr), addr6, ""
	}
	return addr, m.inIPv6(addr), ""
}

// checkAddress returns why a pod can't get back the address that it had at its checkpoint, or "".
func (m *Machine) checkAddress(c CreatePod) (reason string) {
	cidr := m.t.podCIDR
	if c.Addr.Is6() {
		cidr = m.t.podCIDR6
	}
	if !cidr.Contains(c.Addr) {
		return fmt.Sprintf("pod %s had the address %s at its checkpoint, which is outside the pod CIDR %s", c.Name, c.Addr, cidr)
	}
	if other := table.At(m.t.podByAddr, addrKey(c.Addr)); other != "" && other != c.Name {
		return fmt.Sprintf("pod %s had the address %s at its checkpoint, and pod %s has it now", c.Name, c.Addr, other)
	}
	return ""
}

// freeAddress returns the lowest unused address of the pod CIDR. It never returns the network address, the next one (by
// convention a router's) or the broadcast address.
func (m *Machine) freeAddress() (netip.Addr, bool) {
	used, first := m.t.podByAddr, addrKey(m.t.podCIDR.Addr())+2
	// The keys are sorted and distinct, so binary search finds the end of the unbroken run that starts at first.
	below := sort.Search(table.Len(used), func(i int) bool { return table.KeyAt(used, i) >= first })
	run := sort.Search(table.Len(used)-below, func(i int) bool { return table.KeyAt(used, below+i) != first+uint32(i) })
	var four [4]byte
	binary.BigEndian.PutUint32(four[:], first+uint32(run))
	addr := netip.AddrFrom4(four)
	// The broadcast address is the last of the prefix: the one whose successor is outside (or doesn't exist).
	return addr, m.t.podCIDR.Contains(addr) && m.t.podCIDR.Contains(addr.Next())
}

// inIPv6 embeds an IPv4 pod address in the IPv6 pod CIDR, so the two are always allocated together.
func (m *Machine) inIPv6(addr netip.Addr) netip.Addr {
	six, four := m.t.podCIDR6.Addr().As16(), addr.As4()
	copy(six[12:], four[:])
	return netip.AddrFrom16(six)
}

// addrKey returns the last four bytes of an address. They are the same for a pod's IPv4 and IPv6 address, and differ between pods.
func addrKey(addr netip.Addr) uint32 {
	six := addr.As16()
	return binary.BigEndian.Uint32(six[12:])
}

// inIPv4 returns the IPv4 address in the last four bytes of addr.
func inIPv4(addr netip.Addr) netip.Addr {
	six := addr.As16()
	return netip.AddrFrom4([4]byte(six[12:]))
}
