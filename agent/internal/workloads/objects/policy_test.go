package objects

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlacementAnnotationsAreValidatedAndNeedALevel(t *testing.T) {
	for key, valid := range map[string]string{"sites": "ams,fra", "max-latency": "pod/db=5ms", "rebalance": "never", "evacuate": "auto"} {
		for document, metadata := range map[string]string{webPod: "name: web", deployment: "labels: {app: a1}"} {
			for value, want := range map[string]string{valid: "drover.dev/" + key + " needs feature level 7", "?": "metadata.annotations.drover.dev/" + key} {
				_, err := newMesh(t).try(false, strings.Replace(document, metadata, metadata+", annotations: {drover.dev/"+key+": '"+value+"'}", 1))
				require.ErrorContains(t, err, want)
			}
		}
	}
}
