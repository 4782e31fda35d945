package route

import "net/netip"

// Identifiers of drover's kernel objects. drover owns every route, rule and device that has one of them, and removes those that
// it did not create.
const (
	// Protocol marks our routes and rules. The values 5 to 255 are for user space (linux/rtnetlink.h), and 88 is free in
	// iproute2's rt_protos.
	Protocol = 88

	// The routing tables. Each rule's priority normally equals its table's number, which makes `ip rule` easier to read. The
	// rules come after the kernel's local table (0), so that the host's own addresses win, and before main (32766).
	TableHere  = 8800
	TableMesh  = 8801
	TablePeers = 8802

	// TableTunnels routes the overlay's encapsulated packets when tunnels carry them.
	TableTunnels = 8803

	// tableClusters routes the packets of attached pods to nodes, and to the pod networks of Kubernetes clusters.
	tableClusters = 8804
	// tableMovable routes the packets of movable pods within their cluster, if its CNI does not know their addresses.
	tableMovable = 8805
	// tableNodes routes what this host sends from or to the addresses of nodes behind NAT.
	tableNodes = 8806

	// Names in a sandbox: of the CNI plugin's device while ours is eth0, and of ours while the plugin's is. savedRoutes is the
	// table there that keeps the plugin's routes; no rule points to it.
	parkedName, spareName = "parked0", "drover0"
	savedRoutes           = 8800

	// Device is the name of the overlay device.
	Device = "drover-vx"

	// vethPrefix starts the name of every pod's host device. namePrefix starts the name of its network namespace.
	vethPrefix = "drv"
	namePrefix = "drover-"

	// tunnelPrefix starts the names of the tunnel devices under the overlay. See package tunnel.
	tunnelPrefix = "drover-wg"

	// overhead is what VXLAN over IPv4 adds to a packet: 20 IP, 8 UDP, 8 VXLAN, 14 Ethernet.
	overhead = 50

	// holdBytes bounds the queue of a held pod (net.ipv4.neigh.DEV.unres_qlen_bytes, counted with the kernel's own
	// overhead): two seconds of 200 Mbit/s. The oldest packet is dropped when it is full.
	holdBytes = 64 << 20

	// DefaultVNI and DefaultPort apply to the overlay unless Config overrides them. The port is IANA's port for VXLAN.
	DefaultVNI  = 4088
	DefaultPort = 4789
)

// The functions below return link-local addresses in the family of a pod's address. Only standIn is ever assigned to a device.

// gateway is every pod's default gateway: the pod's neighbour entry for it is permanent.
func gateway(addr netip.Addr) netip.Addr { return linkLocal(addr, 1) }

// relays are the neighbours that take turns while a hold is released; see Release.
func relays(addr netip.Addr) [2]netip.Addr {
	return [2]netip.Addr{linkLocal(addr, 2), linkLocal(addr, 3)}
}

// standIn is the placeholder that replaces the pod's address when that is removed.
func standIn(addr netip.Addr) netip.Addr { return linkLocal(addr, 4) }

// gates are the neighbours in the pod's namespace that queue its outgoing packets; see Withhold.
func gates(addr netip.Addr) [2]netip.Addr {
	return [2]netip.Addr{linkLocal(addr, 5), linkLocal(addr, 6)}
}

func linkLocal(addr netip.Addr, n byte) netip.Addr {
	if addr.Is4() {
		return netip.AddrFrom4([4]byte{169, 254, 1, n})
	}
	return netip.AddrFrom16([16]byte{0: 0xfe, 1: 0x80, 15: n})
}
