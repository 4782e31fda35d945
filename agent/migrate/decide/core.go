package decide

import (
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// core is the state that both machines share: the journal, the pending proposal, the running step and the lease.
type core struct {
	move    Move
	begun   bool
	journal []Step // the steps recorded so far
	out     []Action

	writing   Step // the step being recorded, or ""
	busy      Step // the step that is running, or ""
	retryStep Step // the step to run or record again when TryAgain fires, or ""
	failed    int  // consecutive failures

	asks     uint64
	asked    state.Command // the pending proposal, or nil
	unknowns int           // consecutive unknown outcomes

	leased bool
}

func (c *core) emit(a Action) { c.out = append(c.out, a) }

// drain returns the emitted actions and clears the list.
func (c *core) drain() []Action {
	out := c.out
	c.out = nil
	return out
}

func (c *core) has(s Step) bool { return slices.Contains(c.journal, s) }

// record starts a step by writing it to the journal. Nothing of the step is done before that, so the next agent knows
// what it may find.
func (c *core) record(s Step) {
	c.writing, c.retryStep = s, ""
	c.emit(Record{s})
}

// note is record for a step that a synced record has announced.
func (c *core) note(s Step) {
	c.writing, c.retryStep = s, ""
	c.emit(Note{s})
}

// mayHave reports whether a noted step may have begun. After a reboot only the record that has announced it is left.
func (c *core) mayHave(noted, announced Step) bool {
	return c.has(noted) || c.has(Rebooted) && c.has(announced)
}

// recorded notes that s is in the journal. It returns false if s was not being recorded.
func (c *core) recorded(s Step) bool {
	if s == "" || c.writing != s {
		return false
	}
	c.writing, c.failed = "", 0
	if !c.has(s) {
		c.journal = append(c.journal, s)
	}
	return true
}

// recordFailed notes that s could not be recorded. It returns false if s was not being recorded.
func (c *core) recordFailed(s Step) bool {
	if s == "" || c.writing != s {
		return false
	}
	c.writing = ""
	return true
}

func (c *core) do(s Step) {
	c.busy, c.retryStep = s, ""
	c.emit(Do{s})
}

// ended notes that s has ended. It returns false if s was not running.
func (c *core) ended(s Step) bool {
	if s == "" || c.busy != s {
		return false
	}
	c.busy = ""
	return true
}

// tryAgain schedules another attempt to run or record a step that must succeed.
func (c *core) tryAgain(s Step) {
	c.retryStep = s
	c.emit(SetTimer{TryAgain, backOff(c.failed)})
	c.failed++
}

// ask proposes a command. The previous proposal and its answer are ignored from now on.
func (c *core) ask(command state.Command) {
	c.asks++
	c.asked = command
	c.emit(Propose{c.asks, command})
}

// answer returns the command that an answer belongs to. It returns nil for a duplicate, and for an answer to an earlier
// proposal.
func (c *core) answer(ask uint64) state.Command {
	if ask != c.asks {
		return nil
	}
	command := c.asked
	c.asked, c.unknowns = nil, 0
	return command
}

// unknown handles a proposal with an unknown outcome. The command may have been applied, or may be applied later, so it
// is proposed again until there is an answer.
func (c *core) unknown(ask uint64) {
	if c.asked == nil || ask != c.asks {
		return
	}
	c.emit(SetTimer{AskAgain, backOff(c.unknowns)})
	c.unknowns++
}

// askAgain repeats a proposal whose outcome was unknown.
func (c *core) askAgain() {
	if c.asked != nil && c.unknowns > 0 {
		c.ask(c.asked)
	}
}

// mayRun reports whether the lease rules allow this node to run the pod.
func (c *core) mayRun() bool { return !c.move.Leased || c.leased }

func backOff(n int) time.Duration {
	return min(minBackOff<<min(n, 10), maxBackOff)
}
