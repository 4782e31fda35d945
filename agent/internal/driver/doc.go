// Package driver is the contract between the agent and whatever runs a pod's containers.
//
// A driver says where a pod is on this node, freezes it, and launches its restore. Everything else exists once, above
// the driver: the migration pipeline, the CRIU dump, memory and file transfer, packet buffering, leases and epochs.
// Each consumer takes only the interfaces that it needs. Package drivertest checks an implementation.
//
// A pod is identified by its UID in the mesh. A driver keeps its state on disk, so that a restarted agent finds its pods
// again. Methods that change something are idempotent. They may be called concurrently, but one at a time for each pod.
//
// It may import the folders up to node, in the order of docs/ARCHITECTURE.md.
package driver
