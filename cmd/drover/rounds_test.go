package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// rounds returns the pre-copy rounds of a pod that gets throttled.
func rounds() []api.Event {
	round := func(r api.Round) api.Event {
		return api.Event{Step: "precopy", Node: "ams", State: api.StepProgress, Round: &r}
	}
	return []api.Event{
		{Step: "precopy", Node: "ams", State: api.StepStarted},
		{Step: "precopy", Node: "ams", State: api.StepProgress, BytesDone: 400 << 20, BytesTotal: 1 << 30},
		round(api.Round{Number: 1, Pages: 1 << 18, Bytes: 1 << 30, MS: 57_266, LinkRate: 18.75e6, EstimateMS: 57_266, Next: "again", Why: "first full copy"}),
		round(api.Round{
			Number: 2, Pages: 250_000, Bytes: 1 << 30, MS: 57_000, DirtyRate: 17.9e6, LinkRate: 18.75e6, EstimateMS: 57_000, Next: "throttle", Why: "not converging",
		}),
		{Step: "precopy", Node: "ams", State: api.StepProgress, CPUPct: 33.3},
		round(api.Round{Number: 3, Pages: 70_000, Bytes: 280 << 20, MS: 15_100, DirtyRate: 5e6, LinkRate: 18.75e6, EstimateMS: 800, Next: "again", Why: "shrinking"}),
		round(api.Round{Number: 4, Pages: 900, Bytes: 3 << 20, MS: 201, DirtyRate: 4e6, LinkRate: 18.75e6, EstimateMS: 45, Next: "again", Why: "within the budget"}),
		round(api.Round{Number: 5, Pages: 20, Bytes: 80 << 10, MS: 45, DirtyRate: 1e6, LinkRate: 18.75e6, EstimateMS: 4.5, Next: "freeze", Why: "converged"}),
		{Step: "precopy", Node: "ams", State: api.StepDone, MS: 130_000, BytesDone: 2 << 30},
		{Step: "freeze", Node: "ams", State: api.StepDone, MS: 3},
		{Step: "precopy", Node: "ams", State: api.StepProgress, CPUPct: 100},
		{Step: "paging", Node: "fra", State: api.StepProgress, Remaining: 70_000},
		{Step: "paging", Node: "fra", State: api.StepDone, MS: 15_000, BytesDone: 280 << 20},
	}
}

// Each round gets a line, except for short intermediate ones.
func TestRoundsAreShown(t *testing.T) {
	var terminal, pipe strings.Builder
	for _, p := range []*ui.Progress{{Screen: ui.Screen{Out: &terminal, Width: columns(120)}}, {Screen: ui.Screen{Out: &pipe}}} {
		for _, e := range rounds() {
			p.Event(e)
		}
	}
	golden(t, "migrate-rounds.terminal", strings.NewReplacer("\r", "<CR>", "\x1b", "<ESC>").Replace(terminal.String()))
	golden(t, "migrate-rounds.table", pipe.String())
	assert.NotContains(t, pipe.String(), "round 4")
}

func TestMoveOptionsReachTheAgent(t *testing.T) {
	b := fake()
	var asked []api.MoveOptions
	b.OnPreflight = func(_, _ string, o api.MoveOptions) (api.Preflight, error) {
		asked = append(asked, o)
		return api.Preflight{}, nil
	}
	socket := apitest.Serve(t, b, nil)
	_, code := drover(t, socket, strings.Fields("migrate redis --to fra --dry-run --mode hybrid --on-divergence fail --downtime-budget 20ms --bandwidth 50mbit --timeout 10m --stall-timeout 5s"))
	assert.Equal(t, exitOK, code)
	assert.Equal(t, []api.MoveOptions{{Mode: "hybrid", OnDivergence: "fail", Budget: 20e6, Bandwidth: 6_250_000, Timeout: 600e9, Stall: 5e9}}, asked)
	c, code := drover(t, socket, strings.Fields("migrate redis --to fra --bandwidth 50mbyte"))
	assert.Equal(t, exitUsage, code)
	assert.Contains(t, c.stderr.String(), "bandwidth: ")
}
