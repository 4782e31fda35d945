package install

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCNIsAreKnownByName(t *testing.T) {
	unknown, err := CNI{}.Judge([]string{"flannel", "portmap", "bandwidth"})
	require.NoError(t, err)
	require.Empty(t, unknown)

	unknown, err = CNI{Allow: []string{"istio-cni"}}.Judge([]string{"calico", "portmap", "istio-cni"})
	require.NoError(t, err)
	require.Equal(t, []string{"calico"}, unknown)

	for name, fix := range map[string]string{"cilium-cni": "cni.exclusive=false", "antrea": "delivers by routes", "aws-cni": "delivers by routes"} {
		_, err := CNI{}.Judge([]string{"ptp", name})
		var unfit *UnfitError
		require.ErrorAs(t, err, &unfit)
		require.Contains(t, unfit.Reason, name)
		require.Contains(t, unfit.Fix, fix)
		unknown, err = CNI{Allow: []string{name}}.Judge([]string{"ptp", name})
		require.NoError(t, err)
		require.Empty(t, unknown)
	}
}
