// Package pipeline has the two ends of a move: source, and target with its admission, confine and restore. Checkpoints and failover use
// them too.
//
// It may import the folders up to custody, in the order of docs/ARCHITECTURE.md.
package pipeline
