package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
)

func TestScrubReportsDamage(t *testing.T) {
	b := fake()
	b.Scrubbed = api.ScrubReport{Node: "ams", Layers: 12, KeptPods: 3, Checkpoints: 1, Bytes: 4_400_000_000, Damaged: []api.Damage{}}
	socket := apitest.Serve(t, b, nil)
	c, code := drover(t, socket, []string{"volume", "scrub"}, func(c *cli) { c.width = columns(60) })
	assert.Equal(t, exitOK, code, &c.stderr)
	golden(t, "volume-scrub.terminal", c.stdout.String())

	b.Scrubbed.Damaged = []api.Damage{
		{Kind: "layer", Name: "sha256:3c18efd3ff4000112233", Reason: "usr/bin/redis-server has another content", Outcome: api.Mended},
		{Kind: "kept pod", Name: "web", Reason: "input/output error", Outcome: api.Removed},
		{Kind: "checkpoint", Name: "noon", Reason: "its files are not what they were", Outcome: api.Stays, Cure: "drover checkpoint rm noon removes it"},
	}
	for _, format := range []string{"table", "json"} {
		c, code := drover(t, socket, []string{"volume", "scrub", "-o", format})
		assert.Equal(t, exitFailure, code)
		assert.Empty(t, c.stderr.String(), "it has been told")
		golden(t, "volume-scrub-damaged."+format, c.stdout.String())
	}
}
