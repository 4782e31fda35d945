package state

import "time"

// Measurements are what the agents have observed. They are an input to placement, and are never committed. The zero value knows
// nothing.
type Measurements struct {
	// RTT returns the round-trip time between two nodes, measured or estimated. It may be nil.
	RTT func(a, b string) (rtt time.Duration, known bool)
	// Rate returns the bytes per second that a move gets from one node to another. It may be nil.
	Rate func(from, to string) (rate float64, known bool)
	// Traffic has at most one entry for each pair of pods, and one for each pod and node through which outside clients reach it.
	Traffic []Traffic
	// Use is by the name of the pod.
	Use map[string]Use
}

// Traffic is what a pod exchanges with one peer, in both directions, as a recent average.
type Traffic struct {
	Pod string
	// Peer is the other pod, or "" for clients outside the mesh.
	Peer string
	// Via is the node at which those clients' packets enter the mesh.
	Via string
	// Bytes and Packets are per second.
	Bytes, Packets float64
}

// Use is what a pod really consumes.
type Use struct {
	// Now is the latest sample, and Peak the 95th percentile of the recent ones.
	Now, Peak Resources
	// State is the number of bytes that a move would send: memory and files.
	State int64
}
