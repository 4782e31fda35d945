package recovery

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

// A pod that moves away between the check and the lock must not be started here: it runs elsewhere. There is no driver in
// this test, so an attempt would crash.
func TestPodThatHasJustLeftIsNotStarted(t *testing.T) {
	before, after := agenttest.Placed(t)
	n, mesh := &node.Node{Name: "ams1"}, &agenttest.Views{Next: []state.View{before, before, after}}
	rc := &Recovery{Node: n, State: mesh, Owner: &ownership.Owner{Node: n, State: mesh}}
	var workers sync.WaitGroup
	rc.reconcile(t.Context(), &workers, func(string) bool { return false })
	workers.Wait()
	require.Empty(t, rc.lastErrors)
	require.False(t, rc.Owner.Busy("u1"))
}

// After drover mesh restore, an empty host owns the pods of the server that it replaces. A fresh start would overwrite their standbys.
func TestMissingPodWithAStandbyIsNotStartedFromItsImage(t *testing.T) {
	n := &node.Node{Name: "ams", StateDir: t.TempDir(), RunDir: t.TempDir()}
	rc := &Recovery{Node: n, Teardown: &teardown.Teardown{Node: n}}
	pod := state.Pod{UID: "u1", Epoch: 1, Standby: &state.Standby{Node: "fra", Checkpoint: "s-1"}}
	require.ErrorContains(t, rc.startMissing(t.Context(), pod), "its state is not on this host")
}

func TestAPodThatIsLockedAtTheStartIsRecoveredSoonAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mesh := &agenttest.Instant{Machine: agenttest.ThreeNodes(t, "redis").Machine}
		pod, _ := mesh.View().Pod("redis")
		n, examined := &node.Node{Name: pod.Node}, make(chan time.Time, 1)
		rc := &Recovery{Node: n, State: mesh, Owner: &ownership.Owner{Node: n, State: mesh}}
		require.True(t, rc.Owner.TryLockFor(ownership.Maintenance, pod.UID))
		start := time.Now()
		go rc.Run(t.Context(), nil, func(uid string) bool {
			if uid == pod.UID {
				examined <- time.Now()
			}
			return true
		})
		synctest.Wait()
		rc.Owner.Unlock(pod.UID)
		require.Equal(t, pollInterval, (<-examined).Sub(start))
	})
}
