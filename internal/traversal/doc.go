// Package traversal carries WireGuard's packets to and from nodes behind NAT. It never sees what is inside them.
//
// A hidden node, which accepts no connections, runs WireGuard on a [Bind]. That picks a path to each peer: a direct one, or one
// through a [Relay]. Every other node runs ordinary WireGuard, which answers wherever a peer's last packet came from, and a Relay
// beside it. Both run in processes that outlive the agent, and get a [Plan] from it. DESIGN.md has the packets and the timers.
package traversal
