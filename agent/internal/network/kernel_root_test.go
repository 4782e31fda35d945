//go:build root

package network

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAKernelWithAllModulesLacksNothing(t *testing.T) {
	require.Empty(t, KernelLacks(slog.New(slog.NewTextHandler(t.Output(), nil))))
}
