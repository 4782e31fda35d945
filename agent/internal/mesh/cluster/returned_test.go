package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

func TestAMoveWaitsUntilAReturnedNodeHasSetItsFilesAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mesh := &agenttest.Instant{Machine: agenttest.ThreeNodes(t, "db").Machine}
		for _, n := range mesh.View().Nodes() {
			n.Version, n.Server = state.VersionWithLevel("test", state.LevelCopies), true
			mesh.Commit(t, state.RegisterNode{Node: n})
		}
		mesh.Commit(t, state.RaiseFeatureLevel{Level: state.LevelCopies})
		failovers, _ := state.Failovers(mesh.View(), state.Loss{Nodes: []string{"fra"}, Term: 3, At: time.Now()})
		mesh.Commit(t, failovers...)
		p, _ := mesh.View().Pod("db")
		choose := func(to string, away ...string) (time.Duration, error) {
			start, ready := time.Now(), agenttest.Away(away...)
			_, err := new(Measurer).ChooseTarget(t.Context(), AwaitSetAside(t.Context(), mesh, p, to, ready), p, to, ready)
			return time.Since(start), err
		}

		waited, _ := choose("nyc")
		require.Zero(t, waited, "another node")
		waited, _ = choose("fra", "fra")
		require.Zero(t, waited, "the node is still away")
		waited, err := choose("fra")
		require.ErrorContains(t, err, "has not yet set aside")
		require.Equal(t, setAsideWait, waited)

		time.AfterFunc(time.Second, func() { mesh.Commit(t, state.ReportCopy{Name: mesh.View().Copies()[0].Name, Node: "fra", Bytes: 1}) })
		waited, err = choose("fra")
		require.NoError(t, err)
		require.Equal(t, time.Second, waited)
	})
}
