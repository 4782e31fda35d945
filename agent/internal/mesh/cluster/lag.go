package cluster

import (
	"context"

	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state/quorum"
)

// AnnounceLag gossips this node's lag until ctx ends. The log can't carry that news.
func AnnounceLag(ctx context.Context, q *quorum.Quorum, g *gossip.Mesh) {
	task.Loop{Wake: task.On(q.WatchLag(ctx))}.Run(ctx, func(context.Context) error { return g.SetLag(string(q.Lag())) })
}

// LagOf returns the lag that a live member has announced. If this node knows no leader either, being detached is no news.
func LagOf(m gossip.Member, leader string) quorum.Lag {
	switch lag := quorum.Lag(m.Lag); {
	case m.State != gossip.Alive:
	case lag == quorum.Behind, lag == quorum.Stalled, lag == quorum.Detached && leader != "":
		return lag
	}
	return ""
}

// DescribeLag says what a node's lag means and what to do, or returns "".
func DescribeLag(node string, lag quorum.Lag) string {
	switch lag {
	case quorum.Stalled:
		return "the Raft log does not advance: the leader " + node + " has committed nothing for over 10 s. " +
			"A large object may be crossing a slow link; otherwise check the servers' disks and links"
	case quorum.Behind:
		return "node " + node + " is over 10 s behind the Raft log, and gets no new pods. It may be catching up over a slow link; otherwise see its agent's log"
	case quorum.Detached:
		return "node " + node + " has heard from no leader for over 10 s: check its links to the servers"
	}
	return ""
}
