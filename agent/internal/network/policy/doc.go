// Package policy enforces NetworkPolicies with the host's nftables table drover-policy, which exists only while the mesh has one.
//
// # Who checks a packet
//
// The node at which a packet enters the mesh checks it after a Service's DNAT and before any SNAT, so both addresses are the real
// ones. The destination's node checks ingress again, in case the first has outdated rules. It trusts the addresses of plain hosts
// on the overlay, because those may stand for a client that was translated.
//
// # What is established
//
// Of TCP, only a SYN is checked. Connection tracking can't tell which connections are established: it does not know those that
// are older than the table, come from a standby, or are closing on a pod's former node. Other protocols depend on it for replies.
//
// # Moves
//
// Every node has the rules of every pod, so a move changes none. But the packets held at the target pass its filter before the
// pod's tracked connections arrive. Until the move is activated, the target therefore trusts what the source has checked.
//
// # Kubernetes
//
// On a Kubernetes node, [Kubelet] writes the same table from the cluster's NetworkPolicies, and only for pods that have moved.
package policy
