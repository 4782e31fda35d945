package drill

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/drover-mesh/drover/durable"
)

// VitalsFile is the file to which an agent with a drill directory writes its Go runtime statistics once a second.
const VitalsFile = "vitals.json"

// Vitals is the resource usage of an agent's process.
type Vitals struct {
	PID        int    `json:"pid"` // in its own namespace
	Goroutines int    `json:"goroutines"`
	Heap       uint64 `json:"heap_bytes"` // reachable, or not yet collected
}

// Tell writes VitalsFile until ctx ends. It returns at once if p is nil.
func (p *Points) Tell(ctx context.Context) {
	if p == nil {
		return
	}
	path := filepath.Join(p.dir, VitalsFile)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		if err := writeVitals(path); err != nil {
			p.log.Error("telling the vitals", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func writeVitals(path string) error {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	text, err := json.Marshal(Vitals{PID: os.Getpid(), Goroutines: runtime.NumGoroutine(), Heap: memory.HeapAlloc})
	if err != nil {
		return err
	}
	return durable.Replace(path, text, 0o600)
}
