// Package peer is the RPC client and server between agents, for moves, standbys and layers.
package peer
