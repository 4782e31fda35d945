package secrets

import (
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// login has the password "tulips", also in kubectl's annotation.
const login = `{"metadata":{"name":"login","namespace":"shop","annotations":{"kubectl.kubernetes.io/last-applied-configuration":"dHVsaXBz"}},
	"data":{"password":"dHVsaXBz",".dockercfg":"e30="}}`

func all(string) bool { return true }

func TestSealingIsRepeatableAndBoundToKeyAndName(t *testing.T) {
	k, err := deriveKey([]byte("ca"))
	require.NoError(t, err)
	sealed, err := k.seal([]byte(login))
	require.NoError(t, err)
	require.NotContains(t, string(sealed), "dHVsaXBz")
	stored, err := os.ReadFile("../../../../test/upgrade/testdata/secrets/sealed.json")
	require.NoError(t, err)
	require.JSONEq(t, string(stored), string(sealed))
	values, err := k.open("shop", "login", stored, all)
	require.NoError(t, err)
	require.Equal(t, "tulips", string(values["password"]))

	_, err = k.open("bank", "login", sealed, all)
	require.ErrorContains(t, err, "damaged")
	other, err := deriveKey([]byte("another ca"))
	require.NoError(t, err)
	_, err = other.open("shop", "login", sealed, all)
	require.ErrorContains(t, err, "this mesh's key")
	_, err = k.seal([]byte(`{"stringData":{"a":"b"}}`))
	require.ErrorIs(t, err, errNotSecret)
}

func FuzzOpen(f *testing.F) {
	k, err := deriveKey([]byte("ca"))
	require.NoError(f, err)
	sealed, err := k.seal([]byte(login))
	require.NoError(f, err)
	f.Add(sealed)
	f.Fuzz(func(t *testing.T, manifest []byte) {
		values, _ := k.open("shop", "login", manifest, all)
		for _, value := range values {
			require.Contains(t, []string{"tulips", "{}"}, string(value))
		}
	})
}

func TestANodeGetsOnlyWhatItsPodUses(t *testing.T) {
	ctx, link, mesh := t.Context(), agenttest.NewLink(t), &agenttest.Instant{Machine: state.New()}
	apply := func(c state.Command) {
		r, _ := mesh.Propose(ctx, c)
		require.True(t, r.OK, r.Reason)
	}
	on := func(tr *transport.Transport) *Service {
		return &Service{State: mesh, Transport: tr, Readiness: func() cluster.Readiness { return agenttest.Away() }}
	}
	ams, eve := on(link.From["ams"]), on(link.From["eve"])
	link.Serve(t, peer.Server{Secrets: on(link.To), Log: slog.New(slog.DiscardHandler)}.Serve)
	_, err := ams.Seal(ctx, []byte(login))
	require.ErrorContains(t, err, "no node has the mesh's CA key")

	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "fra", "eve"} {
		apply(state.RegisterNode{Node: state.Node{
			Name: name, Site: name, Enrols: name == "fra", Server: name == "fra", Version: state.VersionWithLevel("v1", state.LevelTrust),
		}})
	}
	apply(state.RaiseFeatureLevel{Level: state.LevelObjects})
	sealed, err := ams.Seal(ctx, []byte(login))
	require.NoError(t, err)
	manifest := []byte(`{"metadata":{"name":"web","namespace":"shop"},"spec":{"imagePullSecrets":[{"name":"absent"},{"name":"login"}],` +
		`"containers":[{"env":[{"valueFrom":{"secretKeyRef":{"name":"login","key":"password"}}}]}]}}`)
	web, err := podconfig.Decode(manifest)
	require.NoError(t, err)
	require.EqualError(t, podconfig.Missing(mesh.View(), manifest), "Secret login does not exist")
	apply(state.ChangeObjects{Put: []state.Object{
		{Kind: state.ObjectSecret, Namespace: "shop", Name: "login", UID: "o1", Manifest: sealed},
		{Kind: state.ObjectPod, Namespace: "shop", Name: "web", UID: "o2", Manifest: manifest},
	}})
	require.NoError(t, podconfig.Missing(mesh.View(), manifest))
	require.EqualError(t, podconfig.Missing(mesh.View(), []byte(strings.Replace(string(manifest), "password", "pin", 1))), "Secret login has no key pin")
	configs, err := eve.PullSecrets(ctx, manifest)
	require.NoError(t, err, "the pod is not placed yet")
	require.Equal(t, [][]byte{[]byte(`{"auths":{}}`)}, configs)

	apply(state.RaiseFeatureLevel{Level: state.LevelTrust})
	apply(state.SetTrust{Strict: true})
	apply(state.GrantPermit{Permit: state.Permit{
		Action: state.PermitCreate, Pod: "web.shop", Node: "ams", Object: state.ObjectVersion{UID: "o2", Generation: 1}, Expires: time.Now().Add(time.Hour),
	}})
	_, err = ams.PullSecrets(ctx, manifest)
	require.NoError(t, err)
	_, err = eve.PullSecrets(ctx, manifest)
	require.ErrorContains(t, err, "has no pod", "another node was asked to run it")
	_, err = eve.Seal(ctx, []byte(login))
	require.ErrorContains(t, err, "only servers encrypt")
	apply(state.SetTrust{})

	apply(state.CreatePod{
		Name: "web.shop", UID: "u1", Manifest: manifest, Node: "ams", Object: state.ObjectVersion{UID: "o2", Generation: 1},
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	})
	onlyFor := func(owner, other *Service) {
		values, err := owner.Values(ctx, web, "login")
		require.NoError(t, err)
		require.Equal(t, map[string][]byte{"password": []byte("tulips")}, values)
		_, err = owner.PullSecrets(ctx, manifest)
		require.NoError(t, err)
		_, err = other.Values(ctx, web, "login")
		require.ErrorContains(t, err, "has no pod")
		_, err = other.PullSecrets(ctx, manifest)
		require.ErrorContains(t, err, "has no pod")
	}
	onlyFor(ams, eve)
	apply(state.Reserve{Migration: "m1", Pod: "web.shop", Source: "ams", Target: "eve"})
	apply(state.Activate{Migration: "m1", Node: "eve", Epoch: 2})
	onlyFor(eve, ams)
}
