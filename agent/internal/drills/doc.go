// Package drills is a node's part in a fault drill: it registers the drill, starts its faults at the points of a move, and
// halts it. It needs no quorum, and the registration survives the agent.
//
// It may import the folders up to network, in the order of docs/ARCHITECTURE.md.
package drills
