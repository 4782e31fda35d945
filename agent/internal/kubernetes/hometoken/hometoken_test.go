package hometoken

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/state"
)

// lagging is a node whose view changes only by Sync.
type lagging struct {
	cluster.State
	machine *state.Machine
	view    state.View
}

func (l *lagging) View() state.View { return l.view }

func (l *lagging) Sync(context.Context) error {
	l.view = l.machine.View()
	return nil
}

type issuer struct{ kube.Tokens }

func (issuer) Issue(_ context.Context, _ state.View, pod state.Pod) (kube.Token, error) {
	return kube.Token{Token: pod.UID}, nil
}

func TestOnlyTheOwnerAndTheTargetGetAToken(t *testing.T) {
	m := state.New()
	apply := func(c state.Command) {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	nodes := []string{"east", "west", "north"}
	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range nodes {
		apply(state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v1", state.LevelKubernetes)}})
	}
	apply(state.RaiseFeatureLevel{Level: state.LevelKubernetes})
	for i, name := range nodes {
		network := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(240 + i)}), 16)
		apply(state.JoinCluster{Node: name, Kubernetes: state.KubernetesNode{Cluster: name, ClusterUID: name, Name: name, ClusterCIDRs: []netip.Prefix{network}}})
	}
	apply(state.AdoptPod{
		Name: "web", UID: "u1", Manifest: []byte("{}"), Containers: []state.Container{{Name: "app"}}, Addr: netip.MustParseAddr("10.240.0.5"),
		Node: "east", Kubernetes: state.KubernetesPod{Namespace: "ns", Name: "web", Clusters: []string{"east"}},
	})
	view := &lagging{machine: m}
	served := func(by, uid string) (callers []string) {
		for _, caller := range nodes {
			if token, err := (Exchange{State: view, Self: by, Tokens: issuer{}}).Issue(t.Context(), caller, uid); err == nil {
				require.Equal(t, uid, token.Token)
				callers = append(callers, caller)
			}
		}
		return callers
	}
	apply(state.Reserve{Migration: "m1", Pod: "web", Source: "east", Target: "west"})
	require.Equal(t, []string{"east", "west"}, served("east", "u1"))
	apply(state.Activate{Migration: "m1", Node: "west", Epoch: 2})
	apply(state.Complete{Migration: "m1", Node: "west"})
	apply(state.Reserve{Migration: "m2", Pod: "web", Source: "west", Target: "north"})
	require.Equal(t, []string{"west", "north"}, served("east", "u1"))
	apply(state.Abort{Migration: "m2"})
	require.Equal(t, []string{"west"}, served("east", "u1"))
	require.Empty(t, served("west", "u1"))
	require.Empty(t, served("east", "unknown"))
}
