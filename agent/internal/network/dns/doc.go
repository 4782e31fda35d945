// Package dns answers queries for the names of Services and pods, and forwards all others to the node's resolvers.
//
// The resolver is a process of its own ([Run]), so that it answers while the agent is down. The agent's [Keeper] starts it, gives
// it the listening sockets, and sends it each new [Config] through a pipe. Every agent replaces the process of the one before it.
// The sockets stay open meanwhile, so no query is lost.
//
// No NAT is involved. The answer to a pod that has moved since it asked is routed like any other packet for that pod.
package dns
