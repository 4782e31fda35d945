package objects

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

const (
	balancer = "{apiVersion: v1, kind: Service, metadata: {name: front}, spec: {type: LoadBalancer, selector: {app: a1}, ports: [{port: 80, nodePort: 30080}]}}"
	denyAll  = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {matchLabels: {app: a1}}}}"
)

func (m mesh) upgraded() mesh {
	for _, n := range m.State.View().Nodes() {
		n.Version = state.VersionWithLevel("test", state.LevelNetwork)
		m.propose(state.RegisterNode{Node: n})
	}
	m.propose(state.RaiseFeatureLevel{Level: state.LevelNetwork})
	return m
}

func (m mesh) setPool(prefixes ...string) error {
	_, err := m.UpdateNetwork(m.t.Context(), &droverv1.NetworkSettings{LoadBalancerPool: &droverv1.PrefixList{Prefixes: prefixes}})
	return err
}

func TestServicesAndPoliciesShowWhatTheyHaveAndLack(t *testing.T) {
	m := newMesh(t)
	resp, err := m.ApplyObjects(t.Context(), &droverv1.ApplyObjectsRequest{Files: []*droverv1.ManifestFile{{Name: "in.yaml", Data: []byte("---\n" + denyAll)}}})
	require.NoError(t, err)
	assert.Contains(t, strings.Join(resp.GetNotices(), "\n"), "NetworkPolicy deny: no effect yet")
	m.apply(balancer)
	assert.Contains(t, m.get("Service", "front").GetService().GetReason(), "drover mesh upgrade")
	assert.Contains(t, m.upgraded().get("Service", "front").GetService().GetReason(), "--load-balancer-pool")

	require.NoError(t, m.setPool("192.0.2.8/30"))
	plain, _ := m.State.View().Pod("plain")
	for _, name := range []string{"ready", "unready"} {
		m.propose(state.CreatePod{Name: name, UID: name, Node: "fra", Containers: plain.Containers, Manifest: []byte(`{"metadata":{"labels":{"app":"a1"}}}`)})
	}
	m.propose(state.ReportReadiness{Node: "fra", Pods: []state.Readiness{{UID: "ready", Epoch: 1, Ready: true}}})
	o := m.get("Service", "front")
	ip := o.GetService().GetClusterIp()
	want := &droverv1.ServiceStatus{Type: "LoadBalancer", ClusterIp: ip, External: "192.0.2.8", Ports: []string{"80:30080/TCP"}, Endpoints: 1}
	assert.Equal(t, want, o.GetService())
	assert.Contains(t, string(o.GetManifest()), `"clusterIP":"`+ip)
	assert.Equal(t, &droverv1.PolicyStatus{PodSelector: "app=a1", Pods: 2}, m.get("NetworkPolicy", "deny").GetPolicy())

	m.apply(string(o.GetManifest()))
	assert.Equal(t, want, m.get("Service", "front").GetService(), "the output can be applied again")
}

func TestANodePortAndAHostPortClashBeforeAnyPodExists(t *testing.T) {
	withHostPort := strings.NewReplacer("name: main,", "name: main, ports: [{containerPort: 80, hostPort: 30080}],").Replace
	for _, order := range [][]string{{balancer, withHostPort(webPod)}, {withHostPort(deployment), balancer}} {
		m := newMesh(t).upgraded()
		m.apply(order[0])
		_, err := m.try(true, order[1])
		require.Error(t, err)
		assert.Contains(t, api.AsError(err).Violations[0].Why, "30080/TCP would be a host port of")
	}
}

func TestANamedPoolAddressWinsWithinOneInput(t *testing.T) {
	m := newMesh(t).upgraded()
	require.NoError(t, m.setPool("192.0.2.8/30"))
	m.apply(balancer, strings.NewReplacer("front", "named", "30080", "30081", "type:", "loadBalancerIP: 192.0.2.8, type:").Replace(balancer))
	assert.Equal(t, "192.0.2.9", m.get("Service", "front").GetService().GetExternal())
}

func TestUpdateNetworkChangesOnlyWhatIsSet(t *testing.T) {
	m := newMesh(t)
	_, err := m.GetNetwork(t.Context(), nil)
	require.ErrorContains(t, err, "needs feature level 5")
	_, err = m.upgraded().UpdateNetwork(t.Context(), &droverv1.NetworkSettings{ServiceCidr: new("10.96.0.0/12"), Egress: new(true), NoMasquerade: &droverv1.PrefixList{}})
	require.NoError(t, err)
	require.NoError(t, m.setPool("192.0.2.8/30"))
	assert.Equal(t, api.InvalidArgument, api.AsError(m.setPool("192.0.2.8")).Code)
	require.ErrorContains(t, m.setPool("10.88.0.0/24"), "overlaps the pod CIDR")
	got, err := m.GetNetwork(t.Context(), nil)
	require.NoError(t, err)
	assert.Equal(t, &droverv1.NetworkSettings{
		ServiceCidr: new("10.96.0.0/12"), Egress: new(true), NoMasquerade: &droverv1.PrefixList{},
		LoadBalancerPool: &droverv1.PrefixList{Prefixes: []string{"192.0.2.8/30"}},
	}, got)
}
