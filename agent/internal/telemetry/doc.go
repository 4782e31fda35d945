// Package telemetry records what happens on a node: the mesh's history of events, traces of moves, and Prometheus metrics. Package
// observe is the contract between a move and these.
//
// It may import the folders up to storage, in the order of docs/ARCHITECTURE.md.
package telemetry
