// Package storage opens a node's stores, enforces its disk limit, and caches the files of pods that have left.
//
// It may import the folders up to mesh, in the order of docs/ARCHITECTURE.md.
package storage
