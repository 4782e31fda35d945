package objects

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/state"
)

const devNamespace = "{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {env: dev}}}"

func withDevNamespace(t *testing.T) (mesh, *droverv1.DeleteObjectsRequest) {
	m := newMesh(t)
	require.Empty(t, m.apply(devNamespace), "older agents could not store it")
	for _, n := range m.State.View().Nodes() {
		n.Version, n.Server = state.VersionWithLevel("test", state.LevelWorkloads), true
		m.propose(state.RegisterNode{Node: n})
	}
	m.propose(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
	m.apply(devNamespace)
	return m, &droverv1.DeleteObjectsRequest{Objects: []*droverv1.ObjectRef{{Kind: "Namespace", Name: "default"}}}
}

func TestANamespaceInUseOutlivesItsDeletion(t *testing.T) {
	m, deletion := withDevNamespace(t)
	_, err := m.DeleteObjects(t.Context(), deletion)
	require.NoError(t, err)
	require.Equal(t, Terminating, m.get("Namespace", "default").GetStatus().GetPhase())
	require.Equal(t, "dev", m.State.View().NamespaceLabels("default")["env"])
	require.Equal(t, []string{"created"}, m.apply(devNamespace))
	require.Equal(t, "Active", m.get("Namespace", "default").GetStatus().GetPhase())
}

func TestALimitedUserCannotRelabelANamespace(t *testing.T) {
	m, deletion := withDevNamespace(t)
	m.propose(state.CreateUser{User: state.User{
		ID: "team", Name: "team", Key: state.Digest("sha256:" + strings.Repeat("a", 64)), Role: state.RoleOperator, Namespaces: []string{"default"},
		Created: time.Now(), Expires: time.Now().Add(time.Hour), ByNode: "ams",
	}})
	ctx := authz.WithCaller(t.Context(), authz.Caller{User: "team", UserID: "team"})
	const foreign = "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: db, namespace: other}}"
	input := strings.Join([]string{"", edit(devNamespace, "dev", "prod"), foreign, edit(foreign, "other", "default")}, "\n---\n")
	resp, err := m.ApplyObjects(ctx, &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{{Name: "in.yaml", Data: []byte(input)}}})
	require.NoError(t, err)
	require.Len(t, resp.GetChanges(), 1)
	require.Contains(t, resp.GetNotices(), "ignored: Namespace default (user team is limited to the namespaces default)")
	_, err = m.DeleteObjects(ctx, deletion)
	require.NoError(t, err)
	require.Equal(t, "Active", m.get("Namespace", "default").GetStatus().GetPhase())
	require.Equal(t, "dev", m.State.View().NamespaceLabels("default")["env"])
}
