package fill

import "github.com/drover-mesh/drover/agent/pager"

// maxMessage bounds a message on the pager's socket, in bytes.
const maxMessage = 64 << 10

// The files of a pager, in the directory of its store.
const (
	socketName = "pager.sock" // control socket
	logName    = "pager.log"  // errors that could not be reported to a client
	endName    = "filled"     // marks that the pager has completed
)

// The operations of a request.
const (
	opBegin    = "begin"    // start background filling
	opProgress = "progress" // only report progress
	opArrived  = "arrived"  // recheck the waiting faults
	opFaults   = "faults"   // stream the faults whose content is missing
	opWait     = "wait"     // respond only when the pager is done
	opCancel   = "cancel"   // exit without filling in more pages
)

// request is a request to the pager. A request or response is JSON in one packet of the seqpacket socket. A connection carries
// one request, which may be retried on a new connection.
type request struct {
	Op    string      `json:"op"`
	Pages []pager.Run `json:"pages,omitempty"` // pages that have arrived
}

// maxRuns limits the runs in a request so that it fits in maxMessage with container names of 63 characters.
const maxRuns = 256

type answer struct {
	Error    string   `json:"error,omitempty"`
	Progress Progress `json:"progress"`
	Faults   []Fault  `json:"faults,omitempty"`
}

// Progress is the status of a pager. Pages are 4 KiB.
type Progress struct {
	Version  string `json:"version,omitempty"` // of the pager's binary
	Pid      int    `json:"pid,omitempty"`     // of the pager
	Keeper   int    `json:"keeper,omitempty"`  // pid of its watchdog
	Starts   int    `json:"starts,omitempty"`  // number of pagers started for this move
	Restored int    `json:"restored"`          // containers that CRIU has reported as fully restored
	Begun    bool   `json:"begun"`             // background filling has started
	Spaces   int    `json:"spaces"`            // address spaces with missing pages
	Filled   int    `json:"filled"`            // pages filled in
	Left     int    `json:"left"`              // pages still to fill in; falls when the pod discards pages and rises when it forks
	Waiting  int    `json:"waiting"`           // faulted pages that are missing from the store
	Faults   int    `json:"faults"`            // number of page faults
	Done     bool   `json:"done"`              // all pages are filled in
	Failed   string `json:"failed,omitempty"`  // the fatal error, if any; faults then block forever, so the pod must be failed
}

// Fault is a faulted page that is missing from the store.
type Fault struct {
	Space   pager.Space `json:"space"`   // the page's space on the source
	Address uint64      `json:"address"` // the faulting address; differs from the source's if the pod has remapped the page
	Slot    pager.Slot  `json:"slot"`
}
