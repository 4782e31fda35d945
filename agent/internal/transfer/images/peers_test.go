package images

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnUntrustedNodeIsNotAskedWhatANameMeans(t *testing.T) {
	_, err := MeshPeers{Trusts: func(string) bool { return false }}.Image(t.Context(), "shop", "redis")
	require.ErrorContains(t, err, "only from servers")
}
