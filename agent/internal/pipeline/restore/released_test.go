package restore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedRestoreOpens(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		move := fixture.Find(t, dir, "moving/fra/run/drover", node.MovesDir, "*")
		r, err := openRestore(move)
		require.NoError(t, err)
		require.Equal(t, []string{"main"}, r.names)
		require.Len(t, r.parts, 1)
		require.Len(t, fixture.Decode[driver.History](t, fixture.Read(t, move, "images", driver.HistoryImage)).Containers, 1)
	})
}
