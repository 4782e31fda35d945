package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

func TestAMeshTakesWhatANodeTellsItFirst(t *testing.T) {
	m := state.New()
	for _, node := range []string{"ams", "fra"} {
		for _, c := range introduction(configs.Default(), state.Node{Name: node, Site: "eu"}) {
			r := m.Apply(c)
			require.True(t, r.OK, r.Reason)
		}
	}
	require.Len(t, m.View().Nodes(), 2)
	require.NotEmpty(t, m.View().MeshID())
}
