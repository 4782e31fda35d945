// Package nat keeps the tunnels of a mesh that has nodes behind NAT. Agents talk to such nodes through the tunnels, so these must
// work before there is any committed state. The package therefore saves what it knows of the other nodes, and asks reachable ones
// for their keys outside the tunnels.
package nat
