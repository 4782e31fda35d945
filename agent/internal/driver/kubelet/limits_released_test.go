package kubelet

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/shim"
)

// An earlier commit wrote this file, see docs/compatibility.md.
func TestSavedLimitsOfAnEarlierCommitOpen(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "-x", "-C", dir, "-f", "../../../../test/upgrade/testdata/d3c8acb/kubernetes.tar.gz").CombinedOutput()
	require.NoError(t, err, "%s", out)
	saved, err := shim.ReadJSON[savedLimits](shim.Container{Bundle: filepath.Join(dir, "bundle")}.RunFile(savedFile))
	require.NoError(t, err)

	want, err := os.ReadFile(filepath.Join(dir, "bundle/drover/saved-limits.json"))
	require.NoError(t, err)
	got, err := json.Marshal(saved)
	require.NoError(t, err)
	assert.JSONEq(t, string(want), string(got), "a field is lost")
}
