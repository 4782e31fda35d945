package state

import (
	"cmp"
	"slices"
	"time"
)

// MaxRebalanced is how many of the latest moves of rebalancing are kept.
const MaxRebalanced = 1024

// A RebalancedMove is a move that rebalancing has started. Cool-downs and budgets follow from these records, so they outlast the
// agent that has decided on the move.
type RebalancedMove struct {
	Pod  string `json:"pod"`
	UID  string `json:"uid"`
	From string `json:"from"`
	To   string `json:"to"`
	// At is the proposer's time at the start.
	At time.Time `json:"at"`
	// Bytes is the predicted size.
	Bytes  int64 `json:"bytes,omitempty"`
	Failed bool  `json:"failed,omitempty"`
}

// Rebalanced returns the recorded moves, oldest first.
func (v View) Rebalanced() []RebalancedMove { return slices.Clone(v.t.rebalanced) }

// RecordRebalance records the moves of one step. Each replaces the record with the same pod and time, so it is idempotent.
type RecordRebalance struct {
	Moves []RebalancedMove `json:"moves"`
}

// Kind implements [Command].
func (RecordRebalance) Kind() Kind { return KindRecordRebalance }

func (RecordRebalance) requires() (FeatureLevel, string) { return LevelPlacement, "rebalancing" }

func (c RecordRebalance) apply(m *Machine) Result {
	if len(c.Moves) == 0 || len(c.Moves) > MaxGroup {
		return refused("a step of rebalancing has 1 to %d moves, not %d", MaxGroup, len(c.Moves))
	}
	all := slices.Clone(m.t.rebalanced)
	for _, move := range c.Moves {
		if reason := cmp.Or(checkName("name of the pod", move.Pod), checkName("source", move.From), checkName("target", move.To)); reason != "" {
			return refused("%s", reason)
		}
		if !encodable(move.At) || move.Bytes < 0 {
			return refused("the move of pod %s has an invalid time or size", move.Pod)
		}
		move.At, move.UID = canonicalTime(move.At), clip(move.UID, maxName)
		if i := slices.IndexFunc(all, func(old RebalancedMove) bool { return old.Pod == move.Pod && old.At.Equal(move.At) }); i >= 0 {
			all[i] = move
		} else {
			all = append(all, move)
		}
	}
	m.t.rebalanced = all[max(0, len(all)-MaxRebalanced):]
	return Result{OK: true}
}
