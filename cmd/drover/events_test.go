package main

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// withHistory is an agent that has a history.
type withHistory struct{ *apitest.Backend }

func minutesLater(n time.Duration) *timestamppb.Timestamp {
	return timestamppb.New(apitest.Created.Add(n * time.Minute))
}

func someCoverage() *droverv1.HistoryCoverage {
	return &droverv1.HistoryCoverage{Since: minutesLater(0), Missing: []*droverv1.MissingNode{{Node: "nyc", Reason: "it does not answer"}}}
}

func crashes(count uint32) *droverv1.Event {
	return &droverv1.Event{
		Id: "ams/2", Time: minutesLater(20), FirstTime: minutesLater(5), Count: count, Type: "Warning", Reason: "OOMKilled",
		Kind: "pod", Name: "redis", Node: "ams", Message: "container main ran out of \x1b[2Jmemory",
	}
}

func (withHistory) ListEvents(context.Context, *droverv1.ListEventsRequest) (*droverv1.ListEventsResponse, error) {
	return &droverv1.ListEventsResponse{Cursor: "listed", Coverage: someCoverage(), Events: []*droverv1.Event{{
		Id: "fra/1", Time: minutesLater(1), FirstTime: minutesLater(1), Count: 1, Type: "Normal", Reason: "MoveSucceeded",
		Kind: "pod", Name: "redis", Node: "fra", OtherNode: "ams", Move: "m1", Message: "moved to ams",
	}, crashes(4)}}, nil
}

// WatchEvents repeats an event and stops. When it is back it has lost some.
func (withHistory) WatchEvents(_ context.Context, req *droverv1.WatchEventsRequest, send func(*droverv1.WatchEventsResponse) error) error {
	if req.GetCursor() == "listed" {
		_ = send(&droverv1.WatchEventsResponse{Events: []*droverv1.Event{crashes(4)}, Cursor: "stopped"})
		return api.Errorf(api.Unavailable, "", "the agent stops")
	}
	_ = send(&droverv1.WatchEventsResponse{Events: []*droverv1.Event{crashes(5)}, Cursor: "after " + req.GetCursor(), Gap: "they were evicted"})
	return api.Errorf(api.InvalidArgument, "", "the test ends")
}

func (withHistory) ListMoves(_ context.Context, req *droverv1.ListMovesRequest) (*droverv1.ListMovesResponse, error) {
	report := aReport()
	done := api.FinishedMoveOf(api.Migration{ID: "m1", Pod: "redis", From: "fra", To: "ams", Epoch: 3, Phase: api.MigrationDone, Report: &report},
		[]api.Round{{Number: 1, Bytes: 16 << 20, MS: 700, DirtyRate: 1 << 20, LinkRate: 24 << 20, EstimateMS: 30, Next: "freeze", Why: "converged"}}, nil)
	done.Outcome, done.Started, done.Ended = "succeeded", minutesLater(1), minutesLater(2)
	done.Steps = []*droverv1.TimedStep{{Name: "precopy", Node: "fra", State: "done", StartMs: 51, Ms: 700}}
	refused := api.FinishedMoveOf(api.Migration{ID: "m0", Pod: "job", From: "ams", To: "fra", Epoch: 2, Phase: api.MigrationAborted, Reason: "it can't move"},
		nil, []api.Refusal{{Node: "ams", Process: "work", Reason: "uses io_uring", Cure: "turn it off"}})
	refused.Outcome, refused.Started, refused.Ended = "refused", minutesLater(3), minutesLater(3)
	other := func(m *droverv1.FinishedMove) bool {
		id := req.GetFilter().GetMove()
		return id != "" && id != m.GetId()
	}
	return &droverv1.ListMovesResponse{Moves: slices.DeleteFunc([]*droverv1.FinishedMove{done, refused}, other), Coverage: someCoverage()}, nil
}

func TestHistoryOutput(t *testing.T) {
	socket, log := filepath.Join(t.TempDir(), "agent.sock"), slog.New(slog.DiscardHandler)
	ln, err := api.ListenUnix(socket)
	require.NoError(t, err)
	noPeers := api.PeerClient(func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed })
	served := make(chan error)
	go func() {
		served <- api.Serve(t.Context(), ln, api.NewHandler(withHistory{fake()}, api.HandlerConfig{Node: "ams", Peers: noPeers, Log: log}), log)
	}()
	t.Cleanup(func() { require.NoError(t, <-served) })

	var all strings.Builder
	for _, command := range []string{
		"events", "get events -o wide", "events -o json", "events -f", "events --cursor listed -o json", "events --since soon", "pod describe redis",
		"migration ls", "migration ls --limit 1 --node fra", "migration get m1", "migration get m1 -o json", "migration get m0", "migration get m9",
	} {
		c, _ := drover(t, socket, strings.Fields(command))
		all.WriteString("$ drover " + command + "\n" + c.stdout.String() + c.stderr.String() + "\n")
	}
	golden(t, "history", all.String())
}

func TestEventsOfAnOldAgent(t *testing.T) {
	c, code := drover(t, apitest.Serve(t, fake(), nil), []string{"events"})
	require.Equal(t, 6, code)
	require.Contains(t, c.stderr.String(), "too old")
}
