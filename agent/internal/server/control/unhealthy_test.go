package control

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/workloads/health"
)

func TestStatusHasFewLinesAndOneForEachPod(t *testing.T) {
	r := health.Report{Unhealthy: map[string][]api.UnhealthyObject{api.UnhealthyNotReady: {
		{Namespace: "shop", Name: "crashes", Reason: api.UnhealthyNotReady, Message: "not ready"},
		{Namespace: "default", Name: "crashes", Reason: api.UnhealthyNotReady, Message: "its namesake is not ready"},
	}}}
	for i := range 1000 {
		r.Unhealthy[api.UnhealthyShortOfPods] = append(r.Unhealthy[api.UnhealthyShortOfPods], api.UnhealthyObject{Message: fmt.Sprint("w", i)})
	}
	var s api.Status
	addUnhealthy(&s, r, map[string]string{"crashes.shop": "in a crash loop"})
	require.Equal(t, []string{"w0", "w1", "w2", "w3", "w4", "995 more workloads are short of ready pods", "in a crash loop", "its namesake is not ready"}, s.Problems)
	require.Len(t, s.Unhealthy, maxUnhealthy+2)
}
