package daemon

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// A host's memory is for its pods. By default Go lets garbage grow as large as the live heap, which during a move is mostly
// page tables: 1 % of the pod's memory. Those hold no pointers and cost the collector almost nothing, so the agent sizes its
// headroom by the part of the heap that must be scanned.
const (
	// minGCHeadroom is the garbage that is always allowed, in bytes. It is more than a move allocates while its pod is paused.
	minGCHeadroom = 4 << 20
	// gcHeadroomRatio is the garbage allowed per byte that a collection must scan.
	gcHeadroomRatio = 0.5
)

// gcPercent returns the GOGC value for a heap with the given live and scanned bytes.
func gcPercent(live, scanned uint64) int {
	allowed := max(minGCHeadroom, gcHeadroomRatio*float64(scanned))
	return int(min(max(100*allowed/float64(max(live, 1)), 2), 100))
}

// tuneGC updates GOGC after each collection, until ctx ends. now is the current value.
func tuneGC(ctx context.Context, now int) {
	if ctx.Err() != nil {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	metrics.Read(heap)
	// Changing GOGC briefly stops all goroutines, so small changes are skipped.
	if next := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()); 5*next < 4*now || 4*next > 5*now {
		debug.SetGCPercent(next)
		now = next
	}
	runtime.AddCleanup(new([64]byte), func(now int) { tuneGC(ctx, now) }, now) // runs after the next collection
}
