package peer

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

const (
	// A pod that resumes at its source waits at most recallTimeout plus recallTrips round trips for the packets that the target
	// has buffered. The wait is short because the target may be down.
	recallTimeout = 200 * time.Millisecond
	recallTrips   = 4

	// RecallWindow is how long a target keeps the buffered packets of an aborted move, so that the source can fetch them.
	RecallWindow = 500 * time.Millisecond
	// ThawWindow replaces it if the source has to thaw the pod first, which takes a busy host longer. The pod's next move to the same
	// target waits 5 seconds for this one to end.
	ThawWindow = 3 * time.Second
)

// RecallPackets fetches the packets that the target of an aborted move has buffered.
func (c Client) RecallPackets(ctx context.Context, move string) (route.Packets, error) {
	ctx, cancel := context.WithTimeout(ctx, recallTimeout+recallTrips*c.RTT())
	defer cancel()
	s, err := c.open(ctx, transport.Bulk, frame.Held, Request{Move: move})
	if err != nil {
		return nil, err
	}
	defer s.end()
	if _, err := readResponse(s); err != nil {
		return nil, err
	}
	return route.ReadPackets(newBody(s.Conn))
}

// Returner hands buffered packets back to the source of an aborted move.
type Returner struct {
	Node  string
	State cluster.State
	Take  func(uid, owner string) (route.Packets, error) // [route.Router.HandBack]
}

// HandBack waits until this node sees that the move was aborted or returned, and then returns its pod's packets.
func (r Returner) HandBack(ctx context.Context, peer, move string) (route.Packets, error) {
	ctx, cancel := context.WithTimeout(ctx, RecallWindow)
	defer cancel()
	changes := r.State.Watch(ctx)
	for {
		m, ok := r.State.View().Migration(move)
		switch {
		case !ok || m.Source != peer || m.Target != r.Node:
			return nil, fmt.Errorf("no move %s from %s to %s", move, peer, r.Node)
		case m.Phase == state.Aborted || m.Phase == state.Returned:
			return r.Take(m.UID, peer)
		case !m.Phase.Open():
			return nil, fmt.Errorf("move %s is %s", move, m.Phase)
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s has not yet seen that move %s was aborted: %w", r.Node, move, ctx.Err())
		case <-changes:
		}
	}
}

// sendHeld sends a pod's buffered packets to the source of its move.
func (s Server) sendHeld(ctx context.Context, conn *transport.Conn, move string) error {
	held, err := s.Packets.HandBack(ctx, conn.Peer(), move)
	if err != nil {
		s.Log.Warn("could not return buffered packets to the source", "peer", conn.Peer(), "move", move, "err", err)
	}
	if err != nil && len(held) == 0 {
		return wire.WriteMessage(conn, frame.Response, response{Error: err.Error()})
	}
	if err := wire.WriteMessage(conn, frame.Response, response{}); err != nil {
		return err
	}
	return frame.WriteBody(conn, held.Write)
}
