package fence

import "time"

// maxMessage limits the size of a message on the fence's socket, in bytes.
const maxMessage = 64 << 10

// The operations of a fence.
const (
	opHold   = "hold"   // put a pod under the fence
	opDrop   = "drop"   // remove a pod, and leave its state unchanged
	opLease  = "lease"  // set when the lease expires
	opThaw   = "thaw"   // resume a pod, if there is a lease
	opStatus = "status" // change nothing
	opEnd    = "end"    // exit, if there are no pods or force is set
)

// request and answer are JSON, one per packet of the seqpacket socket. Each request gets one answer, in order.
type request struct {
	Op      string   `json:"op"`
	UID     string   `json:"uid,omitempty"`
	Cgroups []string `json:"cgroups,omitempty"` // directories whose freezers stop the whole pod
	Lease   *Instant `json:"lease,omitempty"`   // when it expires
	Force   bool     `json:"force,omitempty"`
}

type answer struct {
	Error  string `json:"error,omitempty"`
	Status Status `json:"status"`
}

// Status is the state that a fence reports.
type Status struct {
	Version string  `json:"version"` // of its executable
	Pid     int     `json:"pid"`
	Lease   Instant `json:"lease"`          // expiry of the last lease it was given; zero if none
	Valid   bool    `json:"valid"`          // that lease has not expired
	Weak    string  `json:"weak,omitempty"` // protections that the host denied it, and the consequences
	Pods    []Held  `json:"pods"`           // sorted by UID
}

// Held is a pod under a fence.
type Held struct {
	UID    string        `json:"uid"`
	Frozen bool          `json:"frozen"`           // the fence has requested a freeze
	Still  bool          `json:"still"`            // the freeze is complete
	Since  int64         `json:"since,omitempty"`  // when it was requested, in nanoseconds since 1970
	After  time.Duration `json:"after,omitempty"`  // from the lease's expiry until the freeze was complete; 0 if the pod had no lease before
	Undone int           `json:"undone,omitempty"` // how often something else thawed it, and the fence froze it again
}
