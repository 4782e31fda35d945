package pod

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/state"
)

func TestFieldsThatOlderAgentsRefuseNeedALevel(t *testing.T) {
	for _, text := range []string{minimal, full, with("  affinity: {}\n  serviceAccountName: dropped\n", "    lifecycle: {}\n")} {
		level, feature := parse(t, text).Requires()
		assert.Equal(t, state.LevelBase, level, feature)
	}
	for want, text := range map[string]string{
		"ClusterFirst": with("  dnsPolicy: ClusterFirst\n", ""),
		"tolerations":  with("  tolerations: [{operator: Exists, effect: NoExecute}]\n", ""),
		"volume":       with("  volumes: [{name: a, secret: {secretName: a}}]\n", ""),
		"sidecar":      with("  initContainers: [{name: a, image: a, restartPolicy: Always}]\n", ""),
		"hooks":        with("", "    lifecycle: {preStop: {sleep: {seconds: 1}}}\n"),
		"gRPC":         with("", "    startupProbe: {grpc: {port: 1}}\n"),
		"variable":     with("", "    env: [{name: A, valueFrom: {secretKeyRef: {name: a, key: a}}}]\n"),
	} {
		level, feature := parse(t, text).Requires()
		assert.Equal(t, state.LevelObjects, level)
		assert.Contains(t, feature, want)
	}
}
