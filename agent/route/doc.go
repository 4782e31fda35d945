// Package route gives every pod of the mesh one address that works the same at every site, and moves that address between hosts
// without losing a packet. It programs the kernel through netlink. The kernel does the forwarding, even while no agent runs.
//
// # What a pod sees
//
// A pod has a network namespace with one device, eth0, which has a /32 address and a fixed MAC. The default route uses the
// link-local gateway 169.254.1.1, whose neighbour entry is permanent. None of this depends on the host, so a move changes
// nothing. With IPv6 the pod also has a /128 address, usable at once, and the gateway fe80::1.
//
// # What a host has
//
// A host has a VXLAN device with learning off, one forwarding entry and one permanent neighbour per peer, and three routing
// tables. The package never changes tables that are not its own.
//
//   - TableHere routes only packets that arrive from the overlay. It covers local pods and pods that were diverted from here.
//     All other pods are unreachable, and the packet filter drops packets for other networks, except a gateway's replies to its
//     clients. A packet therefore crosses the overlay a second time only after a Divert, and two hosts that disagree about an
//     owner cannot form a routing loop.
//   - TableMesh routes all other packets for a pod to the pod's owner. The rest of the pod CIDR is unreachable.
//   - TablePeers routes packets from pods to peer hosts over the overlay, so that no pod address appears on the underlay.
//
// The first two tables also have IPv6 routes if pods have IPv6 addresses. The underlay is IPv4 only. For IPv6 traffic between
// pods and hosts, each host has an overlay address derived from its IPv4 address (see nodeIn), with a route in TableMesh.
//
// # Who writes which routes
//
// Two groups of methods program routes, and neither overwrites the other:
//
//   - Set applies the mesh's committed state: the peers and the owner of each pod. It determines TableMesh and TablePeers.
//   - PreparePod, Hold, Release, Divert, Undivert and RemovePod change the state of local pods. Set repairs the routes for that
//     state but never changes it, so Set may run at any time during a move.
//
// A local pod is in one of three states: base, held (its incoming packets queue in the kernel) or diverted (they are forwarded
// to another node). The state is stored in the alias of the pod's host device, which survives the agent and any flush of routes
// and neighbours. Open reads it back. Only the forwarding for a pod that has left is stored as a route alone. If that route is
// flushed, nodes with a stale view lose packets until they learn of the move.
//
//	local pod  state     from the overlay  from here, owner here  from here, owner elsewhere
//	yes        base      device            device                 owner
//	yes        held      device, queued    device, queued         owner
//	yes        diverted  other node        other node             owner
//	has left   -         owner (*)         other node             owner
//	no         -         unreachable       unreachable            owner
//
// (*) The other node, as long as this host is still the owner.
package route
