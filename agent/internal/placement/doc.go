// Package placement decides when pods move: to empty or remove a node (drain, removal), to be better placed (rebalance), or before
// a node fails (alarms).
//
// It may import the folders up to kubernetes, in the order of docs/ARCHITECTURE.md.
package placement
