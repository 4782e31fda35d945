package network

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/network/flows"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/agent/internal/node"
)

func TestAKubernetesNodeLeavesServicesAndNamesToItsCluster(t *testing.T) {
	c := Config{Node: &node.Node{Name: "ams"}, Router: &routing.Router{}, Flows: &flows.Carrier{}, Log: slog.New(slog.DiscardHandler), Kubernetes: true}
	s := New(c)
	assert.Empty(t, s.tables, "Services and policies are the cluster's")
	assert.Nil(t, c.Router.BeforePod)
	assert.Len(t, s.others, 3, "BGP, neighbor announcements and the clean-up after moves, but no resolver")
	assert.NotNil(t, s.BGP)

	c.Kubernetes = false
	host := New(c)
	assert.NotEmpty(t, host.tables)
	assert.NotNil(t, c.Router.BeforePod)
	assert.Greater(t, len(host.others), len(s.others))
}
