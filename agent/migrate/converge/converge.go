package converge

import "time"

// Answer is the policy for a pod that does not converge: its rounds don't get shorter, and the rest does not fit the budget.
type Answer string

// The answers.
const (
	AnswerThrottle Answer = "throttle" // reduce its CPU time step by step until it converges or reaches the floor
	AnswerFreeze   Answer = "freeze"   // accept a downtime longer than the budget
	AnswerHybrid   Answer = "hybrid"   // resume it on the target and send the rest afterwards
	AnswerFail     Answer = "fail"     // fail the move and leave the pod on the source
)

// Answers returns all answers, the default first.
func Answers() []Answer { return []Answer{AnswerThrottle, AnswerFreeze, AnswerHybrid, AnswerFail} }

// Defaults of Limits.
const (
	Budget = 100 * time.Millisecond
	Floor  = 0.1
)

// Limits holds the user's settings. Zero values select the defaults.
type Limits struct {
	Budget time.Duration // how long the transfer under the freeze may take
	Answer Answer
	Floor  float64 // cores that a throttled pod keeps, or a tenth of its earlier usage if that is less
}

func (l Limits) orDefaults() Limits {
	if l.Budget <= 0 {
		l.Budget = Budget
	}
	if l.Answer == "" {
		l.Answer = Answers()[0]
	}
	if l.Floor <= 0 {
		l.Floor = Floor
	}
	return l
}

// Round holds the measurements of a pre-copy round. A round scans for the pages written since the previous one, sends those
// that changed, and ends when they have been written to the link.
type Round struct {
	Sent  int           // pages sent
	Bytes int64         // their size on the wire
	Since time.Duration // time between the previous scan and this one; 0 in the first round
	Took  time.Duration // time from the scan to the end of the round, in which the pod kept writing
	Rate  float64       // link rate in bytes per second; 0 means Bytes / Took
	Cut   bool          // the link was down for part of the round

	Present int           // the pod's pages, not counting zero pages
	Images  int64         // bytes sent during the freeze regardless of what the pod writes
	Scan    time.Duration // duration of the final scan during the freeze
	Blind   bool          // dirty pages were found by reading all memory, although the kernel could track them
	Cores   float64       // the pod's CPU usage during the round; 0 if unknown
}

// Action is what to do next.
type Action string

// The actions. All but the first three end the rounds. The caller lifts any throttle once the pod is frozen or the move is
// over.
const (
	Again    Action = "again"    // another round
	Watch    Action = "watch"    // another round, with the kernel's write tracking on from its scan
	Throttle Action = "throttle" // limit the pod to Decision.Cores and run another round
	Freeze   Action = "freeze"   // freeze it and send what is left
	Hybrid   Action = "hybrid"   // freeze it, and send the rest after it has resumed on the target
	Fail     Action = "fail"     // fail the move
)

// Decision is the action to take after a round, with the figures behind it.
type Decision struct {
	Do    Action
	Cores float64 // the CPU limit of the whole pod, new with Throttle; 0 means none
	Share float64 // Cores as a fraction of the usage before throttling; 1 means no throttle

	Estimate  time.Duration // duration of the final transfer if the pod were frozen now
	Dirty     int           // estimated pages written since the round's scan
	DirtyRate float64       // the pod's write rate, in bytes on the wire per second
	LinkRate  float64       // bytes a second
	Diverges  bool          // the decision was made because the rounds don't get shorter
	Why       string        // the reason, as a clause for users
}
