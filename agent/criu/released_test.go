package criu

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestReleasedMarkersOpen(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		require.NotZero(t, fixture.Decode[marker](t, fixture.Read(t, dir, "moving/ams/run/drover/moves/*/*/main", dumpMarker)).Pid)
		work := fixture.Find(t, dir, "moving/fra/run/drover/moves/*/restore/main")
		r, err := OpenRestore(work)
		require.NoError(t, err)
		fixture.AssertEncodesTo(t, filepath.Join(work, restoreMarker), r.options)
	})
}
