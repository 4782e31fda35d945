package metrics

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
)

func startMove(n *testNode, pod string) *move {
	return n.Moves.ObserveMove(observe.Move{Move: api.Move{Pod: pod, To: "nyc", Mode: "pre-copy"}, Started: time.Now()}).(*move)
}

const ofRedis = "{pod=redis,target=nyc}"

func TestMoveFromStartToEnd(t *testing.T) {
	n := startNode(t)
	assert.Subset(t, n.scrape(), map[string]float64{
		"drover_migrations_total{mode=hybrid,result=failed}": 0, "drover_migration_downtime_seconds_count{mode=stop-copy}": 0,
		"drover_migration_step_duration_seconds_count{step=retire}": 0,
	})
	m := startMove(n, "redis")
	m.Event(api.Event{Step: "presync", State: api.StepDone, MS: 250, BytesDone: 100})
	assert.NotContains(t, n.scrape(), "drover_migration_remaining_bytes"+ofRedis, "unknown is not 0")

	m.Event(api.Event{Step: "precopy", State: api.StepStarted})
	m.Event(api.Event{Step: "precopy", State: api.StepProgress, BytesDone: 50, Round: &api.Round{DirtyRate: 10}})
	m.Event(api.Event{Step: "precopy", State: api.StepProgress, BytesDone: 40}) // a tick that was overtaken
	m.Memory(observe.Memory{Unsent: 8192, LinkRate: 1000})
	assert.Subset(t, n.scrape(), map[string]float64{
		"drover_migration_sent_bytes_total": 150, "drover_migration_step_duration_seconds_sum{step=presync}": 0.25,
		"drover_migration_remaining_bytes" + ofRedis: 8192, "drover_migration_frozen_seconds" + ofRedis: 0,
		"drover_migration_dirty_rate_bytes_per_second" + ofRedis: 10, "drover_migration_link_rate_bytes_per_second" + ofRedis: 1000,
	})

	m.Event(api.Event{Step: "freeze", State: api.StepDone})
	assert.Positive(t, n.scrape()["drover_migration_frozen_seconds"+ofRedis])
	m.Event(api.Event{Step: "release", State: api.StepDone})
	m.Event(api.Event{Step: "paging", State: api.StepProgress, Remaining: 3})
	assert.Subset(t, n.scrape(), map[string]float64{"drover_migration_frozen_seconds" + ofRedis: 0, "drover_migration_remaining_bytes" + ofRedis: 3 * 4096})

	m.End(observe.Result{Outcome: observe.Succeeded, Report: &api.Report{Mode: "stop-copy", DowntimeMS: 125, TotalMS: 2000}})
	got := n.scrape()
	assert.Subset(t, got, map[string]float64{
		"drover_migrations_total{mode=stop-copy,result=succeeded}": 1, "drover_migrations_total{mode=pre-copy,result=succeeded}": 0,
		"drover_migration_downtime_seconds_sum{mode=stop-copy}": 0.125, "drover_migration_duration_seconds_sum{mode=stop-copy}": 2,
	})
	for series := range got {
		assert.NotContains(t, series, "target=")
	}
}

func TestRetryReplacesTheFailedAttempt(t *testing.T) {
	n := startNode(t)
	first := startMove(n, "redis")
	first.Event(api.Event{Step: "freeze", State: api.StepDone})
	first.Event(api.Event{Step: "final", State: api.StepFailed, MS: 5000})
	first.Event(api.Event{Step: "final", State: api.StepUndone})
	assert.Zero(t, n.scrape()["drover_migration_frozen_seconds"+ofRedis])

	retry := startMove(n, "redis")
	first.End(observe.Result{Outcome: observe.Failed})
	assert.Contains(t, n.scrape(), "drover_migration_running_seconds"+ofRedis)
	retry.End(observe.Result{Outcome: observe.Interrupted})
	got := n.scrape()
	assert.Subset(t, got, map[string]float64{
		"drover_migrations_total{mode=pre-copy,result=failed}": 1, "drover_migration_downtime_seconds_count{mode=pre-copy}": 0,
		"drover_migration_step_duration_seconds_count{step=final}": 0,
	})
	assert.NotContains(t, got, "drover_migrations_total{mode=pre-copy,result=interrupted}")
	assert.NotContains(t, got, "drover_migration_running_seconds"+ofRedis)
}
