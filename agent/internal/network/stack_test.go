package network

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/node"
)

func TestAKubernetesNodeLeavesServicesAndNamesToItsCluster(t *testing.T) {
	assert.Equal(t, &stack{}, newStack(feature.Env{Kubernetes: true}, mesh.Feature{}))

	host := newStack(feature.Env{Node: &node.Node{}}, mesh.Feature{})
	assert.Len(t, host.loops, 3, "Services, names and policies")
	assert.NotEmpty(t, host.tables)
	assert.NotNil(t, host.beforePod)
}
