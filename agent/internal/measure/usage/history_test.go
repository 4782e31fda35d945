package usage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestAPeakIgnoresSpikesAndOutlivesAMove(t *testing.T) {
	r := &record{name: "redis"}
	for i := range int64(99) {
		r.points = append(r.points, point{used: state.Resources{CPU: i + 1, Memory: 10}})
	}
	r.points[3].used.Memory = 1000
	h, exists := History{pods: map[string]*record{"u1": r}}, func(string) bool { return true }
	for range historyLength - 1 {
		h.Sample(nil)
	}
	left := h.Report(nil, exists)
	require.Len(t, left, 1)
	require.Nil(t, left[0].GetNow())
	require.EqualValues(t, 94, left[0].GetPeak().GetCpuMilli())
	require.EqualValues(t, 10, left[0].GetPeak().GetMemoryBytes())
	require.Empty(t, h.Report(nil, func(string) bool { return false }), "a new pod may have its address")

	h.Sample(nil)
	require.Empty(t, h.Report(nil, exists))
}
