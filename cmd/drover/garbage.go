package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// The memory of a host is its pods'. Go would let garbage grow as large as all that an agent uses, which during a move is mostly tables of
// pages: a hundredth of the pod's memory. But those have no pointers, and a collection costs by what has.
const (
	// leastGarbage is allowed in any case, in bytes: more than a move makes while its pod stands still.
	leastGarbage = 4 << 20
	// garbageShare is allowed for each byte that a collection has to look at.
	garbageShare = 0.5
)

// garbagePercent is the GOGC for a heap with that many bytes in use, of which so many have pointers.
func garbagePercent(live, scanned uint64) int {
	allowed := max(leastGarbage, garbageShare*float64(scanned))
	return int(min(max(100*allowed/float64(max(live, 1)), 2), 100))
}

// boundGarbage sets that after each collection, until ctx ends. now is what it is.
func boundGarbage(ctx context.Context, now int) {
	if ctx.Err() != nil {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	metrics.Read(heap)
	// A change stops all goroutines for a moment, so it must be worth that.
	if next := garbagePercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()); 5*next < 4*now || 4*next > 5*now {
		debug.SetGCPercent(next)
		now = next
	}
	runtime.AddCleanup(new([64]byte), func(now int) { boundGarbage(ctx, now) }, now) // the next collection finds it
}
