package teardown

import (
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/state"
)

// afterMove is ams, which has yet to remove the files of a pod that moved to fra with the volume data, and was deleted there.
type afterMove struct {
	*Teardown
	mesh *agenttest.Instant
	pod  state.Pod
	data string
}

func newAfterMove(t *testing.T) afterMove {
	mesh := &agenttest.Instant{Machine: state.New()}
	mesh.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "fra"} {
		mesh.Commit(t, state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v1", state.LevelPlacement)}})
	}
	pod := state.Pod{Name: "db", UID: "u1", Needs: state.Needs{Volumes: []string{"data"}}}
	mesh.Commit(t, state.RaiseFeatureLevel{Level: state.LevelPlacement}, state.CreatePod{
		Name: pod.Name, UID: pod.UID, Node: "fra", Manifest: []byte(`{}`), Needs: pod.Needs,
		Containers: []state.Container{{Name: "db", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}, state.DeletePod{Name: pod.Name, UID: pod.UID})
	n := nodetest.New(t, "ams")
	data := n.Node.VolumeDir("data")
	require.NoError(t, os.MkdirAll(data, 0o700))
	return afterMove{&Teardown{Node: n.Node, Driver: n.Driver, State: mesh, Cache: n.Cache, Replicas: &replica.Store{Node: n.Node}}, mesh, pod, data}
}

func TestLateTeardownKeepsOnlyAVolumeThatReturns(t *testing.T) {
	begin := state.BeginColdMove{ID: "m", Source: "fra", Target: "ams", Volume: "data"}
	for name, since := range map[string][]state.Command{
		"away": nil, "on its way": {begin}, "back": {begin, state.EndColdMove{ID: "m", Commit: true}},
	} {
		ams := newAfterMove(t)
		ams.mesh.Commit(t, since...)
		require.NoError(t, ams.removeFiles(ams.pod, true))
		_, err := os.Stat(ams.data)
		assert.Equal(t, since == nil, os.IsNotExist(err), name)
	}
}

type slowDisk struct {
	podDriver
	proceed chan struct{}
}

func (d slowDisk) RemoveDirs(p state.Pod) error {
	<-d.proceed
	return d.podDriver.RemoveDirs(p)
}

func TestSlowTeardownKeepsAVolumeThatReturnsMeanwhile(t *testing.T) {
	ams := newAfterMove(t)
	synctest.Test(t, func(t *testing.T) {
		disk := slowDisk{ams.Driver, make(chan struct{})}
		ams.Driver = disk
		go func() { assert.NoError(t, ams.removeFiles(ams.pod, true)) }()
		synctest.Wait()
		go func() { // as the target of a cold move does
			assert.NoError(t, ams.RemoveVolumes(ams.pod.Needs.Volumes))
			assert.NoError(t, os.MkdirAll(ams.data, 0o700))
		}()
		synctest.Wait()
		close(disk.proceed)
		synctest.Wait()
		require.DirExists(t, ams.data)
	})
}
