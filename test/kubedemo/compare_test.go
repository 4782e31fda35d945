package kubedemo

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/demo"
	"github.com/drover-mesh/drover/test/workload"
)

func TestComparisonAsJSON(t *testing.T) {
	clusters := Result{
		Moves:  []Move{{ClientGapMS: 400}, {ClientGapMS: 100}, {ClientGapMS: 300}, {ClientGapMS: 200}},
		Client: workload.Count{Resets: 1, Lost: 2}, RestartCount: 3,
	}
	hosts := demo.Result{Moves: []demo.Move{{ClientGapMS: 90}, {ClientGapMS: 70}, {ClientGapMS: 80}}}
	text, err := json.Marshal(Compare(clusters, hosts))
	require.NoError(t, err)
	require.JSONEq(t, `{"moves":4,"client_gap_ms":{"p50":250,"max":400},"host_gap_ms":{"p50":80},"resets":1,"lost":2,"restart_count":3}`, string(text))
}
