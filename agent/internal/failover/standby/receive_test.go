package standby

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

func TestAStrictMeshTakesOnlyStandbysOfTheCommittedPod(t *testing.T) {
	mesh := agenttest.StrictMesh(t)
	pod := replicated(t, mesh.Machine, "redis")
	ams, fra := idleStandbys(t, "ams", mesh), idleStandbys(t, "fra", mesh)
	pendingRenewal(t, fra, pod, "without-containers", 1, time.Now())
	var sent bytes.Buffer
	require.NoError(t, fra.Checkpoints.Send(t.Context(), "without-containers", &sent))
	require.ErrorContains(t, ams.Receive(t.Context(), "fra", io.NopCloser(&sent)), "does not match the mesh's record")

	c := checkpoint.Checkpoint{Pod: pod, Node: "fra"}
	require.NoError(t, ams.checkClaims(c, pod))
	other := pod
	other.UID, c.Since = "u2", "of-another"
	pendingRenewal(t, ams, other, c.Since, 1, time.Now())
	require.ErrorContains(t, ams.checkClaims(c, pod), "another pod")
}

// restarted is the state of an agent that has just started. Its view is empty until Sync succeeds.
type restarted struct {
	cluster.State
	syncErr error
	synced  bool
}

func (r *restarted) Sync(context.Context) error {
	r.synced = r.syncErr == nil
	return r.syncErr
}

func (r *restarted) View() state.View {
	if !r.synced {
		return state.New().View()
	}
	return r.State.View()
}

// A refusal makes the owner start over with a full standby, so only a current view may cause one.
func TestARestartedAgentCatchesUpBeforeItRefusesAStandby(t *testing.T) {
	mesh := &agenttest.Instant{Machine: agenttest.ThreeNodes(t).Machine}
	pod := replicated(t, mesh.Machine, "plain")
	owner := idleStandbys(t, pod.Node, mesh)
	pendingRenewal(t, owner, pod, "one", 1, time.Now())
	receive := func(from string, syncErr error) error {
		var sent bytes.Buffer
		require.NoError(t, owner.Checkpoints.Send(t.Context(), "one", &sent))
		return idleStandbys(t, "ams", &restarted{State: mesh, syncErr: syncErr}).Receive(t.Context(), from, io.NopCloser(&sent))
	}
	require.NoError(t, receive(pod.Node, nil))

	err := receive(pod.Node, errors.New("no majority"))
	require.ErrorContains(t, err, "no majority")
	require.True(t, retryable(err), "%v", err)

	err = receive("nyc", nil)
	require.ErrorContains(t, err, "is expected from nyc")
	require.False(t, retryable(err), "%v", err)
}
