//go:build root

package routing

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/transfer/backlog"
)

func TestAKernelWithAllModulesLacksNothing(t *testing.T) {
	var queues backlog.Reader
	defer queues.Close()
	require.Empty(t, KernelLacks(slog.New(slog.NewTextHandler(t.Output(), nil)), &queues))
}
