package ui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestAFailedMoveSaysOnceWhatItWaitsFor(t *testing.T) {
	var out strings.Builder
	p := Progress{Screen: Screen{Out: &out}}
	p.Event(api.Event{Step: "restore", State: api.StepProgress, Note: "waiting for the link"})
	require.Empty(t, out.String())
	p.Event(api.Event{Step: "restore", State: api.StepFailed, Node: "fra", Note: "the link is down"})
	for range 3 {
		p.Event(api.Event{Step: "restore", State: api.StepProgress, Note: "waiting for fra"})
	}
	require.Equal(t, 1, strings.Count(out.String(), "waiting for fra\n"), out.String())
}
