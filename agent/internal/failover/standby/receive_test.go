package standby

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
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
