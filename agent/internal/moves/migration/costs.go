package migration

import (
	"os"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// What CRIU's dump and restore take together, on the machine of docs/BENCHMARKS.md. Each is about half of it.
const (
	perPod     = 48 * time.Millisecond
	perProcess = 11 * time.Millisecond
	perThread  = 650 * time.Microsecond
	perSocket  = 280 * time.Microsecond
)

// The compressed size of CRIU's images without memory, in bytes.
const (
	imagesPerPod     = 8 << 10
	imagesPerProcess = 8 << 10
	imagesPerThread  = 1 << 10
	imagesPerSocket  = 256
)

const (
	// moveRTTs is roughly how many round trips a move spends on requests, commits and slow start.
	moveRTTs = 15
	// lossyCopies is how many times a lossy link carries what is sent during the pause.
	lossyCopies = 3
	// afterTrail is the transfer time that the last rounds leave of a pod's scattered writes.
	afterTrail = 10 * time.Millisecond
)

// costs estimates what a move takes apart from its memory and files.
type costs struct {
	facts  migrate.Facts
	rtt    time.Duration
	lossy  bool
	commit time.Duration // that the pause waits for
}

func (c costs) work() time.Duration {
	f := c.facts
	return perPod + time.Duration(f.Processes)*perProcess + time.Duration(f.Threads)*perThread + time.Duration(f.Sockets)*perSocket
}

// images returns the bytes that the images put on the link.
func (c costs) images() int64 {
	f := c.facts
	bytes := int64(imagesPerPod + f.Processes*imagesPerProcess + f.Threads*imagesPerThread + f.Sockets*imagesPerSocket)
	if c.lossy {
		bytes *= lossyCopies
	}
	return bytes
}

// durations adds those costs to the transfers of a move. The last transfer runs beside the dump, and the commit beside the restore.
func (c costs) durations(f converge.Outlook) (total, downtime time.Duration) {
	dump, restore := c.work()/2, max(c.work()/2, c.commit)
	return f.Took + c.work() + moveRTTs*c.rtt, max(dump, f.Left) + c.rtt/2 + restore
}

// trailed returns the last transfer of a pre-copy that converges. No round removes the pages that are written constantly.
func trailed(look converge.Look) time.Duration {
	hot := max(0, look.Hot-int(float64(look.Written)*look.Within.Seconds()/look.Over.Seconds()))
	return afterTrail + look.Takes(look.Images+int64(hot*os.Getpagesize()))
}
