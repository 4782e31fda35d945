package decide

import "github.com/drover-mesh/drover/state"

// A Move is what both machines know about a move from its start.
type Move struct {
	ID  string
	Pod string // the pod's name
	UID string
	// Epoch is the epoch that Activate gives the pod: its current epoch plus one.
	Epoch  uint64
	Source string
	Target string
	// Leased says that other nodes may take the pod over, so a node may run it only while it holds a lease; see
	// [Lease].
	Leased bool
	Memory Memory
	// Last says that the move has used up its retries: it is not retried if an agent stops.
	Last bool
	// Group is the ID of the [state.Group] that the move belongs to, or "". Such a move is never retried.
	Group string
	// Armable says that both ends keep track of the hand-over, so the target may arm the move. See [state.Arm].
	Armable bool
}

// Stopped returns the abort reason for a move whose agent on that node stopped or was killed. Agents of different
// versions compare this text, so it must not change.
func Stopped(node string) string { return "the agent of " + node + " stopped" }

// Memory says when a pod's memory is transferred. With neither field set, all of it is sent while the pod is frozen.
type Memory struct {
	Ahead  bool // pre-copy: in rounds, while the pod runs at the source
	Behind bool // post-copy: while the pod runs at the target; the frozen copy is needed until that ends
}

func (m Move) reserve() state.Command {
	return state.Reserve{Migration: m.ID, Pod: m.Pod, Source: m.Source, Target: m.Target, Epoch: m.Epoch - 1, Group: m.Group, Armable: m.Armable}
}

// abort ends the move, even if its Reserve has not been applied yet. handedOver says that the proposer may have done its part of the
// hand-over.
func (m Move) abort(node string, handedOver bool, why string) state.Command {
	c := state.Abort{Migration: m.ID, UID: m.UID, Epoch: m.Epoch, Reason: why, Group: m.Group}
	if m.Armable {
		c.Node, c.Promise = node, !handedOver
	}
	return c
}

func (m Move) activate() state.Command {
	return state.Activate{Migration: m.ID, Node: m.Target, Epoch: m.Epoch}
}

func (m Move) complete() state.Command {
	return state.Complete{Migration: m.ID, Node: m.Target}
}

// giveBack returns the pod to the source. If it may have run at the target, the driver adds the time.
func (m Move) giveBack(why string, ran bool) state.Command {
	return state.Return{Migration: m.ID, Node: m.Target, Reason: why, Ran: ran}
}

// phase returns the move's phase from an answer, or "" if the mesh has forgotten the move. A forgotten move is over. It
// was not aborted with the pod still where it started, because in that case an Abort wins.
func phase(r state.Result) state.MigrationPhase {
	if r.Migration == nil {
		return ""
	}
	return r.Migration.Phase
}

// pod returns the pod from an answer, or the zero Pod if the move's pod no longer exists.
func (m Move) pod(r state.Result) state.Pod {
	if r.Pod == nil || r.Pod.UID != m.UID {
		return state.Pod{}
	}
	return *r.Pod
}
