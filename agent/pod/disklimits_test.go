package pod

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func withDiskLimits(t *testing.T, size string, level state.FeatureLevel) *Manifest {
	m, err := ParseManifestAt([]byte(strings.ReplaceAll(`{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {
  volumes: [{name: disk, emptyDir: {sizeLimit: SIZE}}, {name: free}, {name: fast, emptyDir: {medium: Memory, sizeLimit: 1Mi}}],
  initContainers: [
    {name: init, image: a, resources: {limits: {ephemeral-storage: SIZE}}},
    {name: side, image: a, restartPolicy: Always, resources: {limits: {ephemeral-storage: SIZE}}}],
  containers: [{name: main, image: a, resources: {limits: {ephemeral-storage: SIZE}, requests: {ephemeral-storage: 9E}}}]}}`, "SIZE", size)), level)
	require.NoError(t, err, size)
	return m
}

func TestDiskLimitsAddUpAsInKubernetes(t *testing.T) {
	require.Equal(t, []DiskLimit{
		{"volume disk", "sizeLimit", nil, []string{"disk"}, 1000},
		{"container main", "ephemeral-storage limit", []string{"main"}, nil, 1000},
		{"the pod", "ephemeral-storage limit", []string{"init", "side", "main"}, []string{"disk", "free"}, 2000},
	}, withDiskLimits(t, "1000", state.LevelWorkloads).DiskLimits())
}

func TestDiskLimitsBreakNoEarlierPod(t *testing.T) {
	before := withDiskLimits(t, "1Gi", state.LevelCopies)
	require.Empty(t, before.DiskLimits())
	require.False(t, withDiskLimits(t, "1Gi", state.LevelWorkloads).NeedsRestart(before))
	for _, size := range []string{"0", "-1", "9E", "null"} {
		require.Empty(t, withDiskLimits(t, size, state.LevelWorkloads).DiskLimits(), size)
	}
}
