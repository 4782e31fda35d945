package history

import (
	"context"
	"fmt"
	"hash/fnv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// leaderGrace gives a new leader time to receive the events of the last one.
	leaderGrace = 2 * time.Second
	// gossipGrace is how long gossip may take to hear of a node at all.
	gossipGrace = 15 * time.Second

	nodeLost     = "NodeLost"
	nodeBack     = "NodeBack"
	agentStopped = "AgentStopped"
)

// presence is what the leader knows of a node during its term.
type presence struct {
	noticed  time.Time
	recorded bool // the history agrees with alive
	alive    bool
}

// watchNodes records which nodes are lost and back, while this node is the leader.
func (s *Service) watchNodes(ctx context.Context) {
	var known map[string]presence
	var elected time.Time
	task.Loop{Every: pollInterval}.Run(ctx, func(context.Context) error { // a change of the leader has no signal
		switch {
		case s.Quorum.Status().Role != "leader":
			known, elected = nil, time.Time{}
		case elected.IsZero():
			elected = time.Now()
		case time.Since(elected) >= leaderGrace:
			known = s.checkNodes(known)
		}
		return nil
	})
}

func (s *Service) checkNodes(known map[string]presence) map[string]presence {
	states, now := s.states(), map[string]presence{}
	for _, n := range s.Quorum.View().Nodes() {
		p, ok := known[n.Name]
		if !ok {
			p.noticed = time.Now()
		}
		state, heard := states[n.Name]
		if alive := state == gossip.Alive; (heard || time.Since(p.noticed) > gossipGrace) && (!p.recorded || p.alive != alive) {
			s.recordPresence(n.Name, state)
			p.recorded, p.alive = true, alive
		}
		now[n.Name] = p
	}
	return now
}

// recordPresence records that a node is gone or back, unless the history says so already. The event's id follows from that of the
// node's previous one, so two leaders that notice the same change record the same event.
func (s *Service) recordPresence(node string, state gossip.State) {
	last := s.Events.Latest(node, nodeLost, agentStopped, nodeBack, nodeJoined)
	wasGone := last.GetReason() == nodeLost || last.GetReason() == agentStopped
	if wasGone == (state != gossip.Alive) {
		return
	}
	at := time.Now()
	if previous := last.GetTime().AsTime(); !at.After(previous) { // another server's clock is ahead
		at = previous.Add(time.Millisecond)
	}
	id := fnv.New64a()
	fmt.Fprint(id, node, "/", last.GetId())
	e := nodeEvent(events.Warning, nodeLost, node, "it does not answer the other nodes")
	switch state {
	case gossip.Alive:
		e = nodeEvent(events.Normal, nodeBack, node, fmt.Sprintf("it is back after %s", at.Sub(last.GetTime().AsTime()).Round(time.Second)))
	case gossip.Left:
		e = nodeEvent(events.Normal, agentStopped, node, "its agent has stopped")
	default:
	}
	e.Id, e.Time = fmt.Sprintf("%s%x", meshPrefix, id.Sum64()), timestamppb.New(at)
	s.Events.AddEvent(s.Node, e)
}

func nodeEvent(eventType, reason, node, message string) *droverv1.Event {
	return &droverv1.Event{Type: eventType, Reason: reason, Kind: events.KindNode, Name: node, Node: node, Message: message}
}
