package objects

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAJobWithADiskLimitCanBeAppliedAgainAfterAnUpgrade(t *testing.T) {
	const job = `{apiVersion: batch/v1, kind: Job, metadata: {name: sum}, spec: {template: {spec: {restartPolicy: Never,
  containers: [{name: main, image: 'sum:1', resources: {limits: {ephemeral-storage: 1Gi}}}]}}}}`
	m := newMesh(t)
	m.apply(job)
	for _, n := range m.State.View().Nodes() {
		n.Version = state.VersionWithLevel("test", state.LevelWorkloads)
		m.propose(state.RegisterNode{Node: n})
	}
	m.propose(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
	require.Equal(t, []string{"configured"}, m.apply(job))
	_, err := m.try(false, edit(job, "sum:1", "sum:2"))
	require.Error(t, err)
}
