package member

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
	out, err := exec.CommandContext(t.Context(), "tar", "-x", "-C", dir, "-f", "../../../../test/upgrade/testdata/d3c8acb/kubernetes.tar.gz").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "identity"), 0o700))
	r, admitted, err := (&Member{Dir: dir}).load()
	require.NoError(t, err)
	require.True(t, admitted)

	want, err := os.ReadFile(filepath.Join(dir, "member.json"))
	require.NoError(t, err)
	got, err := json.Marshal(r)
	require.NoError(t, err)
	assert.JSONEq(t, string(want), string(got), "a field is lost")
}
