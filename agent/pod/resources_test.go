package pod

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResourcesAsTheKubeletHasThem(t *testing.T) {
	for _, test := range []struct {
		requested             string
		shares                uint64
		quota, memory, andRAM int64 // -1 is unset
	}{
		{"", 2, -1, -1, -1},
		{"limits: {cpu: 500m, memory: 64Mi}, requests: {cpu: 250m, memory: 32Mi}", 256, 50_000, 64 << 20, 64 << 20},
		{"limits: {cpu: 2}", 2048, 200_000, -1, -1},
		{"requests: {cpu: 1m}", 2, -1, -1, -1},
		{"limits: {cpu: 1m}", 2, 1000, -1, -1},
		{"requests: {cpu: 1000}", 1 << 18, -1, -1, -1},
		{"limits: {memory: 1G}", 2, -1, 1_000_000_000, 1_000_000_000},
	} {
		c := parse(t, with("", "    resources: {"+test.requested+"}\n")).container("redis")
		res := resources(c, true)
		value := func(p *int64) int64 {
			if p == nil {
				return -1
			}
			return *p
		}
		require.Equal(t, test.shares, *res.CPU.Shares, test.requested)
		require.Equal(t, test.quota, value(res.CPU.Quota), test.requested)
		if test.memory < 0 {
			require.Nil(t, res.Memory, test.requested)
			continue
		}
		require.Equal(t, test.memory, value(res.Memory.Limit), test.requested)
		require.Equal(t, test.andRAM, value(res.Memory.Swap), test.requested)
		require.Nil(t, resources(c, false).Memory.Swap, "a kernel that can't limit swap")
	}
}

func TestSwapIsLimitedWhereTheKernelCan(t *testing.T) {
	for _, test := range []struct {
		file string
		want bool
	}{
		{"memory/memory.memsw.limit_in_bytes", true}, {"system.slice/memory.swap.max", true}, {"memory/memory.limit_in_bytes", false},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, test.file)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, nil, 0o644))
		require.Equal(t, test.want, limitsSwap(dir), test.file)
	}
}

func TestOOMScoreByQualityOfService(t *testing.T) {
	const other = "\n  - {name: other, image: redis}"
	for resources, want := range map[string]int{
		"{}":                              1000,
		"{limits: {cpu: 1, memory: 1Gi}}": -899,
		"{limits: {cpu: 1, memory: 1Gi}}" + other:                  750,
		"{limits: {memory: 1Gi}}":                                  750,
		"{limits: {cpu: 1, memory: 2Gi}, requests: {memory: 1Gi}}": 750,
		"{requests: {cpu: 1}}":                                     999,
		"{requests: {memory: 8Gi}}":                                3,
	} {
		m := parse(t, with("", "    resources: "+resources+"\n"))
		require.Equal(t, want, m.oomScore(m.container("redis"), 4<<30), resources)
	}
}
