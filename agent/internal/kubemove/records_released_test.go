package kubemove

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An earlier commit wrote this file, see docs/compatibility.md.
func TestRecordOfAnEarlierCommitOpens(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "-x", "-C", dir, "-f", "../../../test/upgrade/testdata/d3c8acb/kubernetes.tar.gz").CombinedOutput()
	require.NoError(t, err, "%s", out)
	all, err := records(filepath.Join(dir, "moves")).all()
	require.NoError(t, err)
	require.Len(t, all, 1)

	want, err := os.ReadFile(filepath.Join(dir, "moves/ID.json"))
	require.NoError(t, err)
	got, err := json.Marshal(all[0])
	require.NoError(t, err)
	assert.JSONEq(t, string(want), string(got), "a field is lost")
}
