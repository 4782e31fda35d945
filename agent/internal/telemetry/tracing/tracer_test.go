package tracing

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/traceid"
	"github.com/drover-mesh/drover/state"
)

var succeeded = observe.Result{Outcome: observe.Succeeded, Report: &api.Report{Mode: "stop-copy", DowntimeMS: 42.5, BytesSent: 1000}}

func moveOf(id string) observe.Move {
	return observe.Move{Move: api.Move{ID: id, Pod: "web", From: "ams", To: "fra", Mode: "pre-copy"}, UID: "u1", Started: time.Now()}
}

func planOf(id string) migrate.Plan {
	return migrate.Plan{ID: id, Pod: state.Pod{Name: "web", UID: "u1"}, Source: "ams", Target: "fra"}
}

func TestBothEndsMakeOneTrace(t *testing.T) {
	c := startCollector(t)
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=test")
	ams, _ := open(t, "ams")
	t.Setenv("OTEL_SERVICE_NAME", "mover")
	fra, _ := open(t, "fra")

	out, in := ams.ObserveMove(moveOf("m-a")), fra.ObserveArrival(planOf("m-a"))
	out.Event(api.Event{Step: "precopy", State: api.StepStarted})
	out.Event(api.Event{Step: "precopy", State: api.StepProgress, Round: &api.Round{Number: 1, MS: 0.001, Bytes: 700}})
	for i := range 3 {
		out.Event(api.Event{Step: "precopy", State: api.StepProgress, Note: fmt.Sprint("waiting for the link, s: ", i)})
	}
	out.Event(api.Event{Step: "precopy", State: api.StepProgress, Note: "throttled", CPUPct: 50})
	out.Event(api.Event{Step: "precopy", State: api.StepDone, BytesDone: 800})
	in.Operation("restore", time.Now(), nil)
	require.Empty(t, ams.exporter.queue, "nothing is sent during a move")
	require.Empty(t, c.tree(), "nothing is sent during a move")
	in.End(nil)
	in.Operation("late", time.Now(), nil)
	out.End(succeeded)
	require.NoError(t, errors.Join(ams.Close(), fra.Close()))

	tree := c.tree()
	require.Equal(t, []string{"move", "move/incoming move", "move/incoming move/restore", "move/precopy", "move/precopy/round"}, slices.Sorted(maps.Keys(tree)))
	root, step, round, restore := tree["move"][0], tree["move/precopy"][0], tree["move/precopy/round"][0], tree["move/incoming move/restore"][0]
	require.Equal(t, traceid.Hex("m-a"), hex.EncodeToString(root.GetTraceId()))
	require.Equal(t, tracepb.Status_STATUS_CODE_UNSET, root.GetStatus().GetCode())
	require.Subset(t, values(root.GetAttributes()), map[string]any{
		"drover.move.id": "m-a", "drover.move.mode": "stop-copy", "drover.move.downtime_ms": 42.5, "drover.sent_bytes": 1000,
	})
	require.Subset(t, root.resource, map[string]any{
		"service.name": "drover", "service.instance.id": "ams", "drover.site.name": "ams-site", "deployment.environment.name": "test",
	})
	require.Subset(t, restore.resource, map[string]any{"service.name": "mover", "service.instance.id": "fra"})
	require.Equal(t, 800, values(step.GetAttributes())["drover.sent_bytes"])
	require.Len(t, step.GetEvents(), 2, "one for the link, one for the throttle")
	require.EqualValues(t, 1000, round.GetEndTimeUnixNano()-round.GetStartTimeUnixNano())
}

func TestAFailedMoveItsRecoveryAndItsRetryShareATrace(t *testing.T) {
	c := startCollector(t)
	tracer, _ := open(t, "ams")
	out := tracer.ObserveMove(moveOf("m-a"))
	out.Event(api.Event{Step: "final", State: api.StepStarted})
	out.Event(api.Event{Step: "final", State: api.StepFailed, Note: "no file \xff"})
	out.End(observe.Result{Outcome: observe.Interrupted, Err: &api.Error{Why: "the agent is stopping"}})
	recovered := moveOf("m-a")
	recovered.Recovered = true
	tracer.ObserveMove(recovered).End(observe.Result{Outcome: observe.Failed})
	tracer.ObserveMove(moveOf("m-a.2")).End(succeeded)
	tracer.ObserveArrival(planOf("m-a.2")).End(errors.New("no space"))
	require.NoError(t, tracer.Close())

	reasons := map[string]string{}
	for path, spans := range c.tree() {
		require.Len(t, spans, 1)
		reasons[path] = spans[0].GetStatus().GetMessage()
		require.Equal(t, reasons[path] != "", spans[0].GetStatus().GetCode() == tracepb.Status_STATUS_CODE_ERROR)
	}
	require.Equal(t, map[string]string{
		"move": "the agent is stopping", "move/final": "no file \uFFFD", "move/recover": "", "move/retry": "", "move/retry/incoming move": "no space",
	}, reasons)
}

func TestBothEndsSampleTheSameMoves(t *testing.T) {
	for _, sampler := range []string{"traceidratio", "parentbased_traceidratio"} {
		c := startCollector(t)
		t.Setenv("OTEL_TRACES_SAMPLER", sampler)
		t.Setenv("OTEL_TRACES_SAMPLER_ARG", "0.5")
		ams, _ := open(t, "ams")
		fra, _ := open(t, "fra")
		for i := range 40 {
			ams.ObserveMove(moveOf(fmt.Sprint("m-", i))).End(succeeded)
			fra.ObserveArrival(planOf(fmt.Sprint("m-", i))).End(nil)
		}
		require.NoError(t, errors.Join(ams.Close(), fra.Close()))
		tree := c.tree()
		require.Len(t, tree, 2, "no span lacks its parent")
		require.InDelta(t, 20, len(tree["move"]), 10)
		require.Len(t, tree["move/incoming move"], len(tree["move"]))
	}
}

func TestALongMoveHasLimitedSpans(t *testing.T) {
	c := startCollector(t)
	tracer, _ := open(t, "ams")
	out, in := tracer.ObserveMove(moveOf("m-a")), tracer.ObserveArrival(planOf("m-a"))
	out.Event(api.Event{Step: "precopy", State: api.StepStarted})
	for range 2 * maxDetails {
		out.Event(api.Event{Step: "precopy", State: api.StepProgress, Round: new(api.Round)})
		in.Operation("discard", time.Now(), errors.New(string(make([]byte, 2*maxText))))
	}
	out.Event(api.Event{Step: "freeze", State: api.StepStarted})
	out.End(succeeded)
	in.End(nil)
	require.NoError(t, tracer.Close())
	tree := c.tree()
	require.Len(t, tree["move/precopy/round"], maxDetails)
	require.Len(t, tree["move/incoming move/discard"], maxDetails)
	require.Len(t, tree["move/incoming move/discard"][0].GetStatus().GetMessage(), maxText+len("…"))
	require.Equal(t, tree["move"][0].GetEndTimeUnixNano(), tree["move/freeze"][0].GetEndTimeUnixNano(), "an unfinished step ends with its move")
}

func TestLogsNameTheMoveOfTheirPodEvenWithoutTraces(t *testing.T) {
	setEnv(t)
	tracer, said := open(t, "ams")
	require.Nil(t, tracer.exporter)
	require.Empty(t, said.String())
	var out bytes.Buffer
	log := tracer.Logger(slog.New(slog.NewTextHandler(&out, nil)))
	line := func(args ...any) string {
		out.Reset()
		log.Info("x", args...)
		return out.String()
	}
	leaving := tracer.ObserveMove(moveOf("m-a"))
	require.Contains(t, line("pod", "web"), "move=m-a trace_id="+traceid.Hex("m-a"))
	require.NotContains(t, line("pod", "db"), "move=")
	returning := tracer.ObserveArrival(planOf("m-b"))
	leaving.End(succeeded)
	require.Contains(t, line("uid", "u1"), "move=m-b")
	returning.End(nil)
	require.NotContains(t, line("pod", "web"), "move=")
}
