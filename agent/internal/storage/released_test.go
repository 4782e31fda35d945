package storage

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedCacheOpens(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		c := &Cache{Dir: filepath.Join(dir, "ams/var/lib/drover", node.CacheDir)}
		pods, err := c.List()
		require.NoError(t, err)
		require.Len(t, pods, 1)
		fixture.AssertEncodesTo(t, fixture.Find(t, c.Dir, "*/pod.json"), pods[0])
	})
}
