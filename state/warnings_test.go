package state

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWarningsAreRecordedWithTheirMigration(t *testing.T) {
	m := small(t)
	must(t, m, Reserve{Migration: "m-1", Pod: "redis", Source: "ams", Target: "fra"})
	require.False(t, m.View().Gate(RecordWarnings{"m-1", "one"}).OK, "an older agent could not decode it")
	for _, n := range m.View().Nodes() {
		must(t, m, startAgent(n.Name, LevelWarnings))
	}
	must(t, m, RaiseFeatureLevel{Level: LevelWarnings})
	recorded := func() string { g, _ := m.View().Migration("m-1"); return g.Warnings }

	must(t, m, RecordWarnings{"m-1", "one"})
	must(t, m, Activate{Migration: "m-1", Node: "fra", Epoch: 2})
	must(t, m, Complete{Migration: "m-1", Node: "fra"})
	require.Equal(t, "one", recorded())

	must(t, m, RecordWarnings{"m-1", "one\ntwo"})
	must(t, m, RecordWarnings{"m-1", "one"}) // delayed
	require.Equal(t, "one\ntwo", recorded())

	must(t, m, RecordWarnings{"m-1", strings.Repeat("x", 2*maxWarnings)})
	require.Len(t, recorded(), maxWarnings)
	require.False(t, m.Apply(RecordWarnings{"m-2", "one"}).OK)
}
