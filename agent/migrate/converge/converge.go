package converge

import "time"

// Answer is what is done about a pod that does not converge: rounds don't get shorter, and what is left does not fit the budget.
type Answer string

// The answers.
const (
	AnswerThrottle Answer = "throttle" // it gets less and less processor time, until it converges or has the floor
	AnswerFreeze   Answer = "freeze"   // the downtime is longer than the budget
	AnswerHybrid   Answer = "hybrid"   // it is resumed at the target first, and what is left follows
	AnswerFail     Answer = "fail"     // it stays where it is
)

// Answers are all answers, the default first.
func Answers() []Answer { return []Answer{AnswerThrottle, AnswerFreeze, AnswerHybrid, AnswerFail} }

// Defaults of Limits.
const (
	Budget = 100 * time.Millisecond
	Floor  = 0.1
)

// Limits is what a user asks for. Zero values are defaults.
type Limits struct {
	Budget time.Duration // how long the transfer under the freeze may take
	Answer Answer
	Floor  float64 // cores that a throttled pod keeps at least, or a tenth of what it used if that is less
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

// Round is what a round has measured. A round begins with a scan that finds the pages written since the one before, sends
// those whose content is new, and ends when the link has taken them.
type Round struct {
	Sent  int           // pages that it sent
	Bytes int64         // that they took on the wire
	Since time.Duration // in which they were written: from the scan before to that of this round. 0 in the first
	Took  time.Duration // from its scan to its end: since then the pod has been writing again
	Rate  float64       // of the link in bytes a second; 0: Bytes over Took
	Cut   bool          // the link was down for some of it

	Present int           // pages that the pod has, those of zeros left out
	Images  int64         // bytes that cross under the freeze whatever the pod writes
	Scan    time.Duration // that the last scan under the freeze takes
	Blind   bool          // what was written was found by reading everything, and the kernel could note it
	Cores   float64       // that the pod used during the round; 0 if nobody knows
}

// Action is what to do next.
type Action string

// The actions. All but the first three end the rounds. Who has throttled the pod lifts that once it is frozen, or the move over.
const (
	Again    Action = "again"    // another round
	Watch    Action = "watch"    // another round, from whose scan on the kernel notes what the pod writes
	Throttle Action = "throttle" // give the pod Decision.Cores from now on, and another round
	Freeze   Action = "freeze"   // freeze it and send what is left
	Hybrid   Action = "hybrid"   // freeze it, and send what is left after it has been resumed at the target
	Fail     Action = "fail"     // give the move up
)

// Decision is what to do after a round, and what it was decided by.
type Decision struct {
	Do    Action
	Cores float64 // with Throttle: for all of the pod's processes together. Otherwise those it is throttled to; 0 is no throttle
	Share float64 // Cores as part of what it used before it was throttled; 1 is no throttle

	Estimate  time.Duration // of the transfer under the freeze, if that came now
	Dirty     int           // pages that are expected to have been written since the round's scan
	DirtyRate float64       // how fast the pod writes, in bytes a second as they cross the wire
	LinkRate  float64       // bytes a second
	Diverges  bool          // it was decided so because the rounds don't get shorter
	Why       string        // for people, a clause
}
