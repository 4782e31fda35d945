//go:build root

package host

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// A node that doesn't lead learns late that it has removed such a pod. To call it Failed meanwhile would end drover apply --wait
// with the wrong reason.
func TestPodThatCannotStartIsNeverListedAsLost(t *testing.T) {
	m := begin(t)
	manifest := bytes.Replace(workload.Redis, []byte("[redis-server]"), []byte("[missing-program]"), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for site, client := range m.clients {
		refused := make(chan error, 1)
		go func() {
			_, err := client.RunPod(ctx, manifest, site)
			refused <- err
		}()
		for listed := true; listed || len(refused) == 0; {
			pods, err := client.ListPods(ctx, true)
			require.NoError(t, err)
			for _, p := range pods {
				require.NotEqual(t, api.PodFailed, p.Phase, "%s: %s", site, p.Reason)
			}
			listed = len(pods) > 0
		}
		assert.ErrorContains(t, <-refused, "missing-program")
	}
}
