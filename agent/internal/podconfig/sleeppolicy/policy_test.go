package sleeppolicy

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func annotated(t *testing.T, annotations map[string]string) Policy {
	t.Helper()
	manifest, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": annotations}})
	require.NoError(t, err)
	return Of(manifest)
}

func TestAnnotations(t *testing.T) {
	assert.Equal(t, Policy{Cores: defaultCores}, annotated(t, nil))
	assert.Equal(t, Policy{After: 5 * time.Minute, Cores: 0.5, Ports: []uint16{9100, 9121}, Lends: true},
		annotated(t, map[string]string{AfterKey: "5m", BelowCPUKey: "500m", IgnorePortsKey: "9100, 9121", LendsKey: "true", "note": strings.Repeat("x", 999)}))
	for key, values := range map[string][]string{
		AfterKey:       {"", "5", "0s", "999ms", "721h", "-5m", "1d", strings.Repeat("1s", 65)},
		BelowCPUKey:    {"", "0", "-1", "1001", "5%", "1e999999999"},
		IgnorePortsKey: {"", "0", "65536", "metrics", "9100,", "1-9", strings.Repeat("1,", maxPorts) + "1"},
		LendsKey:       {"", "yes", "True"},
	} {
		for _, value := range values {
			assert.NotEmpty(t, Check(key, value), "%s: %q", key, value)
		}
	}
}

func FuzzAnnotation(f *testing.F) {
	for _, value := range []string{"5m", "0.5", "9100,9121", "true"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, key := range Keys() {
			if Check(key, value) != "" {
				continue
			}
			p := annotated(t, map[string]string{key: value})
			require.True(t, p.After == 0 || p.After >= minAfter && p.After <= maxAfter)
			require.True(t, p.Cores >= 0.001 && p.Cores <= 1000)
			require.LessOrEqual(t, len(p.Ports), maxPorts)
			require.NotContains(t, p.Ports, uint16(0))
		}
	})
}
