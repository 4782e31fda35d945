// Package storage opens a node's stores, enforces its disk limit, and caches the files of pods that have left.
package storage
