package network

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/feature"
	"github.com/drover-mesh/drover/agent/internal/mesh"
	"github.com/drover-mesh/drover/agent/internal/node"
)

func TestNodeWithoutTheTableServesNoServices(t *testing.T) {
	for _, c := range []struct {
		err              error
		hasTable, serves bool
	}{{nil, false, true}, {errors.ErrUnsupported, true, true}, {errors.ErrUnsupported, false, false}} {
		s := newStack(feature.Env{Node: &node.Node{}}, mesh.Feature{})
		require.True(t, s.servesServices.Load())
		s.servicesApplied(c.err, func() bool { return c.hasTable })
		require.Equal(t, c.serves, s.servesServices.Load(), "%+v", c)
	}
}
