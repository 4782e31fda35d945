package faults

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// A worker can outlive the upgrade of its agent.
func TestStoredRecordLoads(t *testing.T) {
	const fixture = "../../../../test/upgrade/testdata/drills/fault.json"
	r, err := load(fixture)
	require.NoError(t, err)
	want, err := os.ReadFile(fixture)
	require.NoError(t, err)
	got, err := json.Marshal(r)
	require.NoError(t, err)
	require.JSONEq(t, string(want), string(got))
}
