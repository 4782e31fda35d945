package state

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyNewlyAppliedPodsGetFreshRoots(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	_, c := ownedPod(t, m, ObjectDeployment)
	must(t, m, c)
	m.t.level = LevelWorkloads
	require.False(t, must(t, m, UpdatePod{Name: c.Name, UID: c.UID, Object: c.Object, Manifest: c.Manifest}).Pod.FreshRoots)
	require.False(t, must(t, m, creation("run", "ams")).Pod.FreshRoots)
	must(t, m, DeletePod{c.Name, c.UID})
	c.UID = "next"
	require.True(t, must(t, m, c).Pod.FreshRoots)
}

func TestANodeStopsAPodOnlyInItsEpoch(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	m.t.level = LevelWorkloads
	must(t, m, creation("web", "ams"))
	refuses(t, m, StopPod{Name: "web", UID: "web", Stopped: true, Reason: "full", Epoch: 2}, "in epoch 1")
	require.Equal(t, "full", must(t, m, StopPod{Name: "web", UID: "web", Stopped: true, Reason: "full", Epoch: 1}).Pod.StopReason)
	require.Empty(t, must(t, m, StopPod{Name: "web", UID: "web"}).Pod.StopReason)
}
