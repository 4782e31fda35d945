package quorum

import (
	"slices"

	"github.com/drover-mesh/drover/state"
)

// takeovers remembers which commands took pods from which nodes, for longer than the tail keeps the commands themselves.
type takeovers struct{ milestones []milestone }

// A milestone is a position of the history, and the nodes that lost a pod there.
type milestone struct {
	at     position
	losers []string
}

func (t *takeovers) add(m milestone) {
	t.milestones = append(t.milestones[max(0, len(t.milestones)+1-longTail*tailEntries):], m)
}

// leaseIndex returns the index that a node at that position must reach before it may use a new lease: that at which it last lost a
// pod. Other commands may be large, and must not freeze its pods while they arrive. ok is false if the position is not known.
func (t *takeovers) leaseIndex(node string, at position) (index uint64, ok bool) {
	for _, m := range slices.Backward(t.milestones) {
		if m.at.Index <= at.Index {
			return max(index, at.Index), m.at == at
		}
		if slices.Contains(m.losers, node) {
			index = max(index, m.at.Index)
		}
	}
	return 0, false
}

// losersOf returns the nodes that may have lost a pod by a command. v is the state before it.
func losersOf(c state.Command, r state.Result, v state.View) (nodes []string) {
	switch c := c.(type) {
	case state.Failover:
		return []string{c.From}
	case state.FailoverUpdate:
		return []string{c.From}
	case state.AbortAndFailover:
		move, _ := v.Migration(c.Migration)
		return []string{c.From, move.Source, move.Target}
	case state.ForgetNode:
		for _, move := range v.OpenMigrations() {
			if move.Source == c.Name || move.Target == c.Name {
				nodes = append(nodes, move.Source, move.Target)
			}
		}
		return append(nodes, c.Name)
	}
	if r.Pod != nil { // the owner took part in it, but a restarted agent has to learn that again
		if before, ok := v.PodByUID(r.Pod.UID); ok && before.Epoch != r.Pod.Epoch {
			return []string{before.Node}
		}
	}
	return nil
}
