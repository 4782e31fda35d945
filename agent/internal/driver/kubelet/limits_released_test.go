package kubelet

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/fixture"
)

// An earlier commit wrote this file, see docs/develop/compatibility.md.
func TestSavedLimitsOfAnEarlierCommitOpen(t *testing.T) {
	fixture.Each(t, "kubernetes", func(t *testing.T, dir string) {
		saved, err := shim.ReadJSON[savedLimits](shim.Container{Bundle: filepath.Join(dir, "bundle")}.RunFile(savedFile))
		require.NoError(t, err)
		fixture.AssertEncodesTo(t, filepath.Join(dir, "bundle/drover/saved-limits.json"), saved)
	})
}
