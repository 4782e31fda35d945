package enroll

import (
	"crypto/ed25519"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

func TestRefusedClusterLeavesNoRecord(t *testing.T) {
	w := newTestMesh(t)
	cluster := func(name, uid, cidr string) *state.KubernetesNode {
		return &state.KubernetesNode{Cluster: name, ClusterUID: uid, Name: "node", ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(cidr)}}
	}
	w.propose(state.RegisterNode{Node: state.Node{Name: "ams", Site: "here", Version: state.VersionWithLevel("v1", state.MaxFeatureLevel)}})
	w.propose(state.RaiseFeatureLevel{Level: state.MaxFeatureLevel})
	w.propose(state.JoinCluster{Node: "ams", Kubernetes: *cluster("east", "1", "10.244.0.0/16")})
	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	ask := func(token transport.Token, k *state.KubernetesNode) error {
		_, err := w.ams.enroller.answer(t.Context(), requester{}, transport.EnrolRequest{
			Secret: token.Secret[:], Node: "fra", Request: certificateRequest(t, key), Time: time.Now(), FeatureLevel: state.MaxFeatureLevel, Kubernetes: k,
		})
		return err
	}

	token, overlapping := w.token(nil), cluster("west", "2", "10.244.0.0/15")
	require.ErrorContains(t, ask(token, overlapping), "overlaps 10.244.0.0/16 of cluster east")
	require.ErrorContains(t, ask(token, cluster("east", "2", "10.245.0.0/16")), "another cluster named east")
	require.ErrorContains(t, ask(transport.NewToken(token.Authority), overlapping), "is not known to this mesh")
	require.Empty(t, w.View().Enrolments())
	require.NoError(t, ask(token, cluster("west", "2", "10.245.0.0/16")), "the token is unused")
}
