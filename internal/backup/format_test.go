package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfTheLastStateWithAChecksum(t *testing.T) {
	fixture.Format(t, "last-state", func(dir string) error {
		s := server(t, &fakeMesh{view: prod(t)})
		s.Config.StateDir = dir
		return s.save(noon, true)
	}, func(t *testing.T, dir string) {
		require.True(t, SavedState(dir).Owns("fra", "u-db", 1))
	})
}
