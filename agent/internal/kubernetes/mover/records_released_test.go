package mover

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

// An earlier commit wrote this file, see docs/develop/compatibility.md.
func TestRecordOfAnEarlierCommitOpens(t *testing.T) {
	fixture.Each(t, "kubernetes", func(t *testing.T, dir string) {
		all, err := records(filepath.Join(dir, "moves")).all()
		require.NoError(t, err)
		require.Len(t, all, 1)
		fixture.AssertEncodesTo(t, filepath.Join(dir, "moves/ID.json"), all[0])
	})
}
