// Package node describes this machine: its name, where the agent keeps its files, and what its kernel and CRIU can do.
//
// It may import the folders up to podconfig, in the order of docs/ARCHITECTURE.md.
package node
