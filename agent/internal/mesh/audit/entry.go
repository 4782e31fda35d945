// Package audit keeps a node's audit log: who asked for what, from where, and the answer.
package audit

import "time"

// A Result is the answer to a request.
type Result string

// The results. A request that changes something has two entries: Started, and then OK or Failed.
const (
	Started Result = "started"
	OK      Result = "ok"
	Failed  Result = "failed"
	Denied  Result = "denied"
)

// An Entry is one line of the log. It holds names only: no manifest, token or command line.
type Entry struct {
	Time time.Time `json:"time"` // set by the log
	// Request is the same in both entries of a request.
	Request string `json:"request,omitempty"`
	// Who is "user:NAME", "node:NAME" or "uid:NUMBER@NODE".
	Who string `json:"who"`
	// For is the person whose request a node has forwarded.
	For  string `json:"for,omitempty"`
	From string `json:"from,omitempty"`
	// Action is an API method, a stream or a Raft command.
	Action string `json:"action"`
	// Object is what the request names, such as "pod web.shop".
	Object string `json:"object,omitempty"`
	Result Result `json:"result"`
	Reason string `json:"reason,omitempty"`
	// ReadOnly means that the request changes nothing. Such entries have a file of their own.
	ReadOnly bool `json:"-"`
}

// A Recorder writes entries.
type Recorder interface {
	Record(Entry) error
}
