//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/workload"
)

// The owner's answer can overtake the news of its commit. Each node asks in turn, so that followers ask the leader too.
func TestANodeKnowsWhatItHasJustForwarded(t *testing.T) {
	m := begin(t)
	for via, client := range m.clients {
		for owner := range m.clients {
			if via == owner {
				continue
			}
			_, err := client.RunPod(t.Context(), workload.Redis, owner)
			require.NoError(t, err)
			require.NoError(t, client.RemovePod(t.Context(), "redis"))
			pods, err := client.ListPods(t.Context(), false)
			require.NoError(t, err)
			require.Empty(t, pods, "%s has removed it from %s", via, owner)
		}
	}
}
