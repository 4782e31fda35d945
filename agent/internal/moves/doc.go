// Package moves starts and follows moves: of a running pod (migration), of a stopped pod or a volume (coldmove), by a restart
// (restart), of another node's pod (dispatch), and of several pods as one (group).
//
// It may import the folders up to workloads, in the order of docs/ARCHITECTURE.md.
package moves
