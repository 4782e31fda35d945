package tunnel

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedKeyOpens(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		keys := filepath.Join(dir, "ams/var/lib/drover/tunnels")
		ends, err := loadEnds(Config{Dir: keys})
		require.NoError(t, err)
		require.Len(t, ends, 1)
		fixture.AssertEncodesTo(t, ends[0].file(keys), saved{ends[0].Generation, ends[0].private.String()})
	})
}
