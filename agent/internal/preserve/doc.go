// Package preserve knows the kinds of process state that a move keeps only if the agents and CRIUs at its ends are new enough.
//
// Each node reports the [Set] of kinds that it can keep. Preflight reports a [Use] for each kind that a pod has. [Losses]
// compares them, and the move warns of the result or is refused.
//
// A [Harm] is a loss that would break the program, whichever nodes cause it.
//
// To add a kind, declare it in kinds.go, add its rule there, and call relies in package preflight where a process has such state.
//
// It may import the folders up to sys, in the order of docs/ARCHITECTURE.md.
package preserve
