package control

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestCheckLease(t *testing.T) {
	check := func(lease time.Duration, servers ...string) api.Status {
		s := api.Status{Node: "ams", Servers: servers}
		checkLease(&s, lease, func(node string) time.Duration {
			return map[string]time.Duration{"fra": 10, "nyc": 90, "syd": 300}[node] * time.Millisecond
		})
		return s
	}
	far := check(6*time.Second, "ams", "syd", "fra")
	require.Equal(t, []float64{6000, 300, 8000}, []float64{far.LeaseMS, far.ServerRTTms, far.SafeLeaseMS})
	require.Len(t, far.Problems, 1)
	require.Regexp(t, "300ms to server syd.*Set lease to 8s", far.Problems[0])

	require.Empty(t, check(8*time.Second, "ams", "syd", "fra").Problems)
	require.Empty(t, check(6*time.Second, "ams", "nyc", "fra").Problems)
	require.Empty(t, check(2*time.Second, "ams").Problems, "one server has no elections")
	require.Empty(t, check(6*time.Second, "syd", "nyc", "fra").Problems, "a plain node's setting has no effect")
}
