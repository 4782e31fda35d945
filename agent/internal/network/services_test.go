package network

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/network/service"
)

func TestNodeWithoutTheTableServesNoServices(t *testing.T) {
	for _, c := range []struct {
		err              error
		hasTable, serves bool
	}{{nil, false, true}, {errors.ErrUnsupported, true, true}, {errors.ErrUnsupported, false, false}} {
		var s Stack
		loop := &follow.Loop[service.Plan]{Apply: func(context.Context, service.Plan) error { return c.err }}
		s.watchServices(loop, func() bool { return c.hasTable })
		require.True(t, s.servesServices.Load())
		require.ErrorIs(t, loop.Apply(t.Context(), service.Plan{}), c.err)
		require.Equal(t, c.serves, s.servesServices.Load(), "%+v", c)
	}
}
