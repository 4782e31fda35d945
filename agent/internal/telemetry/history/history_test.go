package history

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/state"
)

func inMesh(t *testing.T, test func(*testing.T, *mesh)) {
	synctest.Test(t, func(t *testing.T) { test(t, newMesh(t)) })
}

func web() *droverv1.HistoryFilter { return &droverv1.HistoryFilter{Pod: "web"} }

func createWeb(node string) state.CreatePod {
	return state.CreatePod{
		Name: "web", UID: "u-web", Manifest: []byte(`{}`), Node: node, Failover: state.FailoverRestart,
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}
}

func (m *mesh) emit(node, reason string) {
	time.Sleep(time.Millisecond)
	m.at(node).Events.Emit(events.Event{Type: events.Warning, Reason: reason, Pod: "web"})
}

func TestEachFactAppearsOnceAcrossLeadersAndReplays(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		stop, cordon := state.StopPod{Name: "web", UID: "u-web", Stopped: true}, state.CordonNode{Name: "sin", Cordoned: true}
		m.commit(createWeb("sin"), createWeb("sin"), stop, stop, state.StopPod{Name: "web", UID: "u-web"}, cordon, cordon)
		m.emit("sin", "OOMKilled")
		settle()
		m.kill("sin")
		settle()
		m.commit(state.Failover{UID: "u-web", Epoch: 1, From: "sin", To: "fra", Term: 1, At: time.Now(), Reason: "node sin is lost"})
		m.kill("ams")
		m.elect("fra")
		settle()
		m.start("ams", false)
		settle()
		m.elect("ams")
		settle()
		m.commit(state.ForgetNode{Name: "sin"}, state.DeletePod{Name: "web", UID: "u-web"})

		for _, via := range []string{"ams", "fra", "nyc"} {
			reasons, resp := m.list(via, web())
			require.Equal(t, []string{"Created", "Stopped", "Started", "OOMKilled", "FailedOver", "Removed"}, reasons)
			require.Contains(t, resp.GetEvents()[4].GetMessage(), "node sin is lost; the pod restarts from its image on fra; lost: its memory")
			reasons, _ = m.list(via, &droverv1.HistoryFilter{Node: "sin"})
			require.Equal(t, []string{"AgentStarted", "NodeJoined", "Created", "Stopped", "Started", "Cordoned", "OOMKilled", "NodeLost", "FailedOver", "NodeRemoved"}, reasons)
			reasons, _ = m.list(via, &droverv1.HistoryFilter{Node: "ams", Since: resp.GetEvents()[0].GetTime()})
			require.Equal(t, []string{"NodeLost", "AgentStarted", "NodeBack", "LeaderElected"}, reasons)
		}
	})
}

func TestANewOrLostStandbyIsAnEventButARenewalIsNot(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		create := createWeb("sin")
		create.Failover, create.Standby = state.FailoverStandby, &state.Standby{Every: time.Second}
		m.commit(create)
		keep := func(node, checkpoint string) {
			settle()
			m.commit(state.KeepStandby{UID: "u-web", Epoch: 1, Owner: "sin", Node: node, Checkpoint: checkpoint, Taken: time.Now()})
		}
		keep("fra", "first")
		keep("fra", "second")
		m.commit(state.DropStandby{UID: "u-web", Node: "fra", Checkpoint: "first"}, state.DropStandby{UID: "u-web", Node: "fra", Checkpoint: "second"})
		keep("nyc", "third")
		reasons, _ := m.list("ams", web())
		require.Equal(t, []string{"Created", "StandbyReady", "StandbyLost", "StandbyReady"}, reasons)
		reasons, _ = m.list("ams", &droverv1.HistoryFilter{Pod: "web", Node: "fra"})
		require.Equal(t, []string{"StandbyReady", "StandbyLost"}, reasons)
	})
}

func TestTwoLeadersThatNoticeALossRecordOneEvent(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.at("fra").recordPresence("sin", "dead")
		m.at("nyc").recordPresence("sin", "dead")
		reasons, _ := m.list("ams", &droverv1.HistoryFilter{Node: "sin"})
		require.Equal(t, []string{"AgentStarted", "NodeJoined", "NodeLost"}, reasons)
	})
}

func TestAServerCatchesUpAndAnyOneIsEnough(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.emit("sin", "First")
		settle()
		m.kill("nyc")
		m.emit("sin", "Second")
		settle()
		require.NoError(t, os.Remove(filepath.Join(m.dir, "nyc")))
		m.start("nyc", false)
		settle()
		for _, node := range []string{"sin", "ams", "fra"} {
			m.kill(node)
		}
		reasons, resp := m.list("nyc", web())
		require.Equal(t, []string{"First", "Second"}, reasons)
		require.Equal(t, map[string]string{"ams": "it does not answer", "fra": "it does not answer", "sin": "it does not answer"}, missing(resp.GetCoverage()))
	})
}

func TestOldAgentsAreNamed(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		_, resp := m.list("sin", nil)
		require.Empty(t, missing(resp.GetCoverage()))
		m.kill("nyc")
		m.start("nyc", true)
		m.start("lon", true)
		m.commit(state.RegisterNode{Node: state.Node{Name: "lon", Site: "lon"}})
		m.emit("fra", "Kept")
		settle()
		reasons, resp := m.list("sin", web())
		require.Equal(t, []string{"Kept"}, reasons)
		require.Equal(t, map[string]string{"nyc": "its agent is too old to keep a history", "lon": "it has sent none, so its agent may be too old"}, missing(resp.GetCoverage()))
	})
}

func TestANodeSubmitsOnlyAsItself(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		now := timestamppb.Now()
		req := &droverv1.SubmitHistoryRequest{Records: []*droverv1.HistoryRecord{
			{Body: &droverv1.HistoryRecord_Move{Move: &droverv1.FinishedMove{Id: "m-1", Pod: "web", From: "fra", Ended: now}}}, {},
		}}
		for _, e := range []*droverv1.Event{
			{Id: "fra/1", Kind: "pod", Name: "web", Node: "sin", Time: now, Reason: "OthersID"},
			{Id: "sin/1", Kind: "pod", Name: "web", Node: "fra", Time: now, Reason: "OthersNode"},
			{Id: "sin/2", Kind: "node", Name: "fra", Node: "sin", Time: now, Reason: "AboutAnother"},
			{Id: "mesh:1", Kind: "pod", Name: "web", Node: "sin", Time: now, Reason: "NotAServer"},
			{Id: "sin/3", Kind: "pod", Name: "web", Node: "sin", Time: timestamppb.New(time.Now().Add(time.Hour)), Reason: "Own"},
		} {
			req.Records = append(req.Records, &droverv1.HistoryRecord{Body: &droverv1.HistoryRecord_Event{Event: e}})
		}
		_, err := m.at("sin").at("ams").Submit(t.Context(), req)
		require.NoError(t, err)
		reasons, resp := m.list("ams", &droverv1.HistoryFilter{Since: now})
		require.Equal(t, []string{"Own"}, reasons)
		require.False(t, resp.GetEvents()[0].GetTime().AsTime().After(time.Now()))
		require.Empty(t, m.moves("ams"))

		_, err = m.at("ams").at("ams").Submit(t.Context(), req)
		require.ErrorContains(t, err, "only a node of the mesh")
	})
}

// follow returns the reasons and gaps after a cursor, up to the event "Last".
func (m *mesh) follow(via, cursor string) (seen []string, next string) {
	done := errors.New("done")
	err := m.at(via).WatchEvents(m.t.Context(), &droverv1.WatchEventsRequest{Filter: web(), Cursor: cursor}, func(resp *droverv1.WatchEventsResponse) error {
		if next = resp.GetCursor(); resp.GetGap() != "" {
			seen = append(seen, resp.GetGap())
		}
		for _, e := range resp.GetEvents() {
			if seen = append(seen, e.GetReason()); e.GetReason() == "Last" {
				return done
			}
		}
		return nil
	})
	require.ErrorIs(m.t, err, done)
	return seen, next
}

func TestAFollowerResumesAndHearsOfGaps(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.emit("nyc", "Listed")
		settle()
		_, listed := m.list("sin", web())
		for _, node := range []string{"sin", "ams"} {
			m.kill(node)
			m.emit("nyc", "Without-"+node)
			settle()
			m.start(node, false)
		}
		time.AfterFunc(time.Minute, func() { m.emit("fra", "Last") })
		seen, cursor := m.follow("sin", listed.GetCursor())
		require.Equal(t, []string{"Without-sin", "Without-ams", "Last"}, seen)

		settle()
		m.kill("ams")
		m.emit("sin", "Again")
		seen, _ = m.follow("sin", cursor)
		require.Equal(t, []string{"events now come from the history on fra instead of ams", "Last"}, seen)

		m.kill("fra")
		m.kill("nyc")
		err := m.at("sin").WatchEvents(t.Context(), &droverv1.WatchEventsRequest{Cursor: cursor}, nil)
		require.Equal(t, api.Unavailable, api.AsError(err).Code)
	})
}

func (m *mesh) moves(via string) []*droverv1.FinishedMove {
	resp, err := m.at(via).ListMoves(m.t.Context(), &droverv1.ListMovesRequest{})
	require.NoError(m.t, err)
	return resp.GetMoves()
}

func (m *mesh) beginMove(id string, recovered bool) observe.Recorder {
	return m.at("sin").ObserveMove(observe.Move{
		Move: api.Move{ID: id, Pod: "web", From: "sin", To: "fra", Mode: "pre-copy"}, Epoch: 2, Started: time.Now(), Recovered: recovered,
	})
}

func TestAMoveOutlivesItsSourceAndItsRecord(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.commit(createWeb("sin"), state.Reserve{Migration: "m-1", Pod: "web", Source: "sin", Target: "fra"})
		r := m.beginMove("m-1", false)
		step := func(name string, during func()) {
			r.Event(api.Event{Step: name, Node: "sin", State: api.StepStarted})
			during()
			time.Sleep(time.Second)
			r.Event(api.Event{Step: name, Node: "sin", State: api.StepDone, MS: 1000})
		}
		step("precopy", func() {
			for i := range 100 {
				r.Event(api.Event{Step: "precopy", State: api.StepProgress, Round: &api.Round{Number: i + 1}})
			}
		})
		step("freeze", func() {})
		step("release", func() {
			reasons, _ := m.list("ams", &droverv1.HistoryFilter{Move: "m-1"})
			require.Equal(t, []string{"MoveStarted"}, reasons, "nothing is sent while the pod is frozen")
		})
		m.commit(state.Activate{Migration: "m-1", Node: "fra", Epoch: 2}, state.Complete{Migration: "m-1", Node: "fra"})
		r.End(observe.Result{Outcome: observe.Succeeded, Report: &api.Report{ID: "m-1", DowntimeMS: 42, Warnings: "not UTF-8: \xff"}})
		require.InDelta(t, 42, m.moves("nyc")[0].GetReport().GetDowntimeMs(), 0, "the report is there at once")
		require.InDelta(t, 42, m.at("sin").Events.Report("m-1").DowntimeMS, 0)

		settle()
		m.kill("sin")
		for i := range state.FinishedMigrations {
			id := fmt.Sprint("later-", i)
			m.commit(state.Reserve{Migration: id, Pod: "web", Source: "fra", Target: "ams"}, state.Abort{Migration: id, Reason: "no"})
		}
		_, recorded := nodeView{m: m}.View().Migration("m-1")
		require.False(t, recorded)
		m.kill("nyc")
		m.start("nyc", false)
		move := m.moves("nyc")[0]
		require.Equal(t, []string{"done", "succeeded", "pre-copy"}, []string{move.GetPhase(), move.GetOutcome(), move.GetMode()})
		require.Len(t, move.GetRounds(), maxRounds)
		require.Equal(t, []int32{1, 100}, []int32{move.GetRounds()[0].GetNumber(), move.GetRounds()[maxRounds-1].GetNumber()})
		require.InDelta(t, 1000, move.GetSteps()[1].GetStartMs(), 0)
		require.Equal(t, []string{"not UTF-8: ?"}, move.GetReport().GetWarnings())
	})
}

func TestMovesThatDoNotSucceed(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.commit(createWeb("sin"))
		time.Sleep(time.Second)
		m.beginMove("m-1", false).End(observe.Result{Outcome: observe.Refused, Err: &api.Error{
			Why: "it can't move", Refusals: []api.Refusal{{Process: "nginx", Reason: "uses io_uring"}},
		}})
		m.commit(state.Reserve{Migration: "m-2", Pod: "web", Source: "sin", Target: "fra"})
		settle()
		m.kill("sin")
		m.commit(state.AbortAndFailover{Migration: "m-2", UID: "u-web", Epoch: 1, From: "sin", To: "nyc", Term: 1, At: time.Now(), Reason: "node sin is lost"})
		settle()
		m.start("sin", false)
		m.beginMove("m-2", true).End(observe.Result{Outcome: observe.Failed, Err: &api.Error{Why: "the agent of sin has restarted"}})
		settle()

		reasons, resp := m.list("ams", web())
		require.ElementsMatch(t, []string{"Created", "MoveStarted", "MoveRefused", "FailedOver", "MoveFailed"}, reasons)
		require.Equal(t, "not moved to fra: it can't move; nginx: uses io_uring", resp.GetEvents()[2].GetMessage())
		moves := m.moves("ams")
		require.Len(t, moves, 2)
		require.Equal(t, "refused", moves[0].GetOutcome())
		require.Equal(t, []string{"failed", "node sin is lost"}, []string{moves[1].GetOutcome(), moves[1].GetReason()})
		require.Equal(t, time.Minute, moves[1].GetEnded().AsTime().Sub(moves[1].GetStarted().AsTime()).Round(time.Minute))
	})
}

func FuzzParseCursor(f *testing.F) {
	f.Add("ams:17")
	f.Add(":")
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := parseCursor(text); err == nil && text != "" {
			again, err := parseCursor(c.String())
			require.NoError(t, err)
			require.Equal(t, c, again)
		}
	})
}
