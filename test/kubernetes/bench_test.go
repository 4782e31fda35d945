//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/kubedemo"
)

// TestBenchKubernetes runs the command, which makes its own labs. It checks that nothing broke, not how fast it was.
func TestBenchKubernetes(t *testing.T) {
	var progress strings.Builder
	bench := exec.CommandContext(t.Context(), "../../bin/drover", "bench", "kubernetes", "--moves=2", "--output=json")
	bench.Stderr = &progress
	out, err := bench.Output()
	require.NoError(t, err, progress.String())
	var got kubedemo.Comparison
	require.NoError(t, json.Unmarshal(out, &got))
	require.Positive(t, got.ClientGap.P50)
	require.Positive(t, got.HostGap.P50)
	require.Equal(t, kubedemo.Comparison{Moves: 2, ClientGap: got.ClientGap, HostGap: got.HostGap}, got)
}
