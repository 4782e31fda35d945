package usage

import (
	"testing"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

func TestPodHasALimitOnlyIfEachContainerHasOne(t *testing.T) {
	u := sum(state.Pod{}, []*droverv1.ContainerUsage{
		{Used: &droverv1.Resources{CpuMilli: 5, MemoryBytes: 10}, Limits: &droverv1.Resources{MemoryBytes: 100}},
		{Used: &droverv1.Resources{CpuMilli: 7, MemoryBytes: 20}, Limits: &droverv1.Resources{CpuMilli: 500, MemoryBytes: 200}},
	})
	require.EqualValues(t, 12, u.GetUsed().GetCpuMilli())
	require.EqualValues(t, 30, u.GetUsed().GetMemoryBytes())
	require.EqualValues(t, 300, u.GetLimits().GetMemoryBytes())
	require.Zero(t, u.GetLimits().GetCpuMilli())
}
