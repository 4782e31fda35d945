//go:build root

package host

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/bench/cutover"
)

func TestCutoverBenchComparesEachPathWithTheDirectOne(t *testing.T) {
	t.Parallel()
	for _, via := range []cutover.Via{cutover.ViaService, cutover.ViaEgress, cutover.ViaBGP} {
		t.Run(string(via), func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), executable, "bench", "cutover", "--via", string(via),
				"--name", benchName, "--moves", "1", "--tcp", "8", "--udp-pps", "400", "-o", "json")
			var progress strings.Builder
			cmd.Stderr = &progress
			out, err := cmd.Output()
			require.NoError(t, err, progress.String())
			var r cutover.Result
			require.NoError(t, json.Unmarshal(out, &r))
			assert.Equal(t, via, r.Via)

			series := map[string]*cutover.Series{"via": &r.Series, "direct": r.Direct}
			if via == cutover.ViaBGP {
				assert.NotNil(t, r.Detour)
				series["late routes"] = r.LateRoutes
			}
			for name, s := range series {
				require.NotNil(t, s, name)
				assert.Equal(t, 1, s.Moves, name)
				assert.Zero(t, s.Resets, name)
				assert.Positive(t, s.Sent, name)
				assert.Positive(t, s.ClientGap.Max, name)
			}
		})
	}
}
