package enroll

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

func TestOldReleaseCannotJoin(t *testing.T) {
	w := newTestMesh(t)
	w.propose(state.RegisterNode{Node: state.Node{Name: "ams", Site: "here", Version: state.VersionWithLevel("v1", state.MaxFeatureLevel)}})
	w.propose(state.RaiseFeatureLevel{Level: state.MaxFeatureLevel})
	token := w.token(nil)
	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)

	// The first release sends no level.
	_, err = w.ams.enroller.answer(t.Context(), requester{}, transport.EnrolRequest{
		Secret: token.Secret[:], Node: "fra", Request: certificateRequest(t, key), Time: time.Now(),
	})
	require.ErrorContains(t, err, "node fra is too old for this mesh")
	require.ErrorContains(t, err, "upgrade drover on fra")
	require.Equal(t, api.FailedPrecondition, api.AsError(err).Code)

	_, err = w.join(token, "fra", 20*time.Second)
	require.NoError(t, err, "this build joins with the same token")
}
