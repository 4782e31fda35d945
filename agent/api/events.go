package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// History tells what has happened in the whole mesh. [NewHandler] serves it if the [Backend] implements it.
type History interface {
	// ListEvents returns the newest events that match, oldest first.
	ListEvents(ctx context.Context, req *droverv1.ListEventsRequest) (*droverv1.ListEventsResponse, error)
	// WatchEvents calls send with the events after the request's cursor, until ctx ends or an error occurs.
	WatchEvents(ctx context.Context, req *droverv1.WatchEventsRequest, send func(*droverv1.WatchEventsResponse) error) error
	// ListMoves returns the newest finished moves that match, in the order in which they ended.
	ListMoves(ctx context.Context, req *droverv1.ListMovesRequest) (*droverv1.ListMovesResponse, error)
}

var _ History = (*Client)(nil)

// ListEvents implements [History]. If the agent is too old to have a history, the error is a FailedPrecondition.
func (c *Client) ListEvents(ctx context.Context, req *droverv1.ListEventsRequest) (*droverv1.ListEventsResponse, error) {
	resp, err := c.events.List(ctx, req)
	return resp, c.wrapHistory(err)
}

// WatchEvents implements [History]. After an error, call it again with the last cursor.
func (c *Client) WatchEvents(ctx context.Context, req *droverv1.WatchEventsRequest, send func(*droverv1.WatchEventsResponse) error) error {
	stream, err := c.events.Watch(ctx, req)
	if err != nil {
		return c.wrapHistory(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		if err := send(stream.Msg()); err != nil {
			return err
		}
	}
	if err := stream.Err(); err != nil {
		return c.wrapHistory(err)
	}
	return Errorf(Unavailable, "following events", "%s ended the stream", c.target.name)
}

// ListMoves implements [History].
func (c *Client) ListMoves(ctx context.Context, req *droverv1.ListMovesRequest) (*droverv1.ListMovesResponse, error) {
	resp, err := c.events.ListMoves(ctx, req)
	return resp, c.wrapHistory(err)
}

func (c *Client) wrapHistory(err error) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return Errorf(FailedPrecondition, "reading the history", "%s is too old to keep one", c.target.name).
			WithCure("upgrade drover and restart the agent")
	}
	return c.wrap(err)
}

// FinishedMoveOf converts the parts of a finished move that have types in this package.
func FinishedMoveOf(m Migration, rounds []Round, refusals []Refusal) *droverv1.FinishedMove {
	return &droverv1.FinishedMove{
		Id: m.ID, Pod: m.Pod, From: m.From, To: m.To, Epoch: m.Epoch, Phase: string(m.Phase), Reason: m.Reason, Warnings: m.Warnings.List(),
		Report: migrationToProto(m).GetReport(), Refusals: each(refusals, refusalToProto),
		Rounds: each(rounds, func(r Round) *droverv1.MigrationRound { return roundToProto(&r) }),
	}
}

// SplitFinishedMove is the inverse of [FinishedMoveOf].
func SplitFinishedMove(m *droverv1.FinishedMove) (Migration, []Round, []Refusal) {
	migration := migrationFromProto(&droverv1.Migration{
		Id: m.GetId(), Pod: m.GetPod(), From: m.GetFrom(), To: m.GetTo(), Epoch: m.GetEpoch(), Phase: m.GetPhase(), Reason: m.GetReason(),
		Warnings: m.GetWarnings(), Report: m.GetReport(),
	})
	return migration, each(m.GetRounds(), func(r *droverv1.MigrationRound) Round { return *roundFromProto(r) }), each(m.GetRefusals(), refusalFromProto)
}

type eventsHandler struct{ History }

func (h eventsHandler) List(ctx context.Context, req *droverv1.ListEventsRequest) (*droverv1.ListEventsResponse, error) {
	return h.ListEvents(ctx, req)
}

func (h eventsHandler) Watch(ctx context.Context, req *droverv1.WatchEventsRequest, stream *connect.ServerStream[droverv1.WatchEventsResponse]) error {
	return h.WatchEvents(ctx, req, stream.Send)
}
