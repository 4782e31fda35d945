package migrate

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
func TestKubernetesJournalOfAnEarlierCommitOpens(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "-x", "-C", dir, "-f", "../../test/upgrade/testdata/d3c8acb/kubernetes.tar.gz").CombinedOutput()
	require.NoError(t, err, "%s", out)
	j := reopened(t, filepath.Join(dir, "journals"), AsSource)
	assert.Equal(t, []string{"reserve"}, steps(j))

	want, err := os.ReadFile(filepath.Join(dir, "plan.json"))
	require.NoError(t, err)
	got, err := json.Marshal(j.Plan)
	require.NoError(t, err)
	assert.JSONEq(t, string(want), string(got), "a field is lost")
}
