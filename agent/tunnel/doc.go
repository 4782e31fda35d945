// Package tunnel encrypts pod traffic between nodes with WireGuard. It uses the kernel's implementation if there is one, and
// otherwise a user-space process that outlives the agent. The package creates a device that accepts packets for the peers'
// underlay addresses. The caller decides what is routed into it.
//
// A tunnel has two ends of the same key generation, whose public keys are in the committed state. To rotate keys, each node
// creates an end of the next generation beside the old one. It sends to each peer through the newest end that has completed a
// handshake. Both sides therefore know a key before it is used, and no packet is lost. An old end is removed once no node uses
// it.
//
// Overlay packets that reach this host outside a tunnel are dropped, because anyone could have sent them.
package tunnel
