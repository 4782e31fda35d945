package peer

import (
	"context"
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/wire"
)

const (
	// recallTimeout bounds, beside some round trips, how long a pod that goes on at its source waits for the packets that its target
	// holds: the target may be what has failed.
	recallTimeout = 200 * time.Millisecond
	recallTrips   = 4

	// RecallWindow is how long a target keeps the packets of a pod that does not come, for its source to ask.
	RecallWindow = 500 * time.Millisecond
)

// RecallPackets asks the target of a move that is undone for the packets that it holds.
func (p Client) RecallPackets(ctx context.Context, move string) (route.Packets, error) {
	ctx, cancel := context.WithTimeout(ctx, recallTimeout+recallTrips*p.RTT())
	defer cancel()
	s, err := p.open(ctx, transport.Bulk, frame.Held, Request{Move: move})
	if err != nil {
		return nil, err
	}
	defer s.end()
	if _, err := readResponse(s); err != nil {
		return nil, err
	}
	return route.ReadPackets(newBody(s.Conn))
}

// Returner gives packets back that are held here for pods that won't come.
type Returner struct {
	Node  string
	State cluster.State
	Take  func(uid, owner string) (route.Packets, error) // [route.Router.HandBack]
}

// HandBack implements [packetHolder].
func (r Returner) HandBack(ctx context.Context, peer, move string) (route.Packets, error) {
	ctx, cancel := context.WithTimeout(ctx, RecallWindow)
	defer cancel()
	changes := r.State.Watch(ctx)
	for {
		g, ok := r.State.View().Migration(move)
		switch {
		case !ok || g.Source != peer || g.Target != r.Node:
			return nil, fmt.Errorf("no move %s from %s to %s", move, peer, r.Node)
		case g.Phase == state.Aborted || g.Phase == state.Returned:
			return r.Take(g.UID, peer)
		case !g.Phase.Open():
			return nil, fmt.Errorf("move %s is %s", move, g.Phase)
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s has not heard that move %s is undone: %w", r.Node, move, ctx.Err())
		case <-changes:
		}
	}
}

// sendHeld answers a source that asks for its pod's packets.
func (s Server) sendHeld(ctx context.Context, conn *transport.Conn, move string) error {
	held, err := s.Packets.HandBack(ctx, conn.Peer(), move)
	if err != nil {
		s.Log.Warn("handing packets back", "peer", conn.Peer(), "move", move, "err", err)
	}
	if err != nil && len(held) == 0 {
		return wire.WriteMessage(conn, frame.Response, response{Error: err.Error()})
	}
	if err := wire.WriteMessage(conn, frame.Response, response{}); err != nil {
		return err
	}
	return frame.WriteBody(conn, held.Write)
}
