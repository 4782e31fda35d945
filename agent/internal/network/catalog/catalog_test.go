package catalog

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/state"
)

func TestServicesSelectPodsAndResolvePorts(t *testing.T) {
	m, cache := state.New(), new(Cache)
	commit := func(c state.Command) {
		r := m.Apply(c)
		require.True(t, r.OK, r.Reason)
	}
	encode := func(text string) []byte {
		data, err := yaml.YAMLToJSON([]byte(text))
		require.NoError(t, err)
		return data
	}
	commit(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	commit(state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Version: state.VersionWithLevel("v1", state.LevelNetwork)}})
	const web, http = "metadata: {namespace: shop, labels: {app: web, tier: front}}\n", "ports: [{name: http, containerPort: "
	for name, manifest := range map[string]string{
		"a.shop":       web + "spec: {containers: [{" + http + "81}]}]}",
		"b.shop":       web + "spec: {initContainers: [{" + http + "1}]}, {restartPolicy: Always, " + http + "82}]}]}",
		"c.shop":       web + "spec: {containers: [{" + http + "83, protocol: UDP}]}]}",
		"unready.shop": web,
		"back.shop":    "metadata: {namespace: shop, labels: {app: web, tier: back}}",
		"elsewhere":    "metadata: {labels: {app: web, tier: front}}",
	} {
		commit(state.CreatePod{
			Name: name, UID: "u-" + strings.TrimSuffix(name, ".shop"), Node: "ams", Manifest: encode(manifest),
			Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		})
	}
	require.Zero(t, cache.Of(m.View()), "below the feature level")
	commit(state.RaiseFeatureLevel{Level: state.LevelNetwork})
	require.Empty(t, Ranges(m.View()))
	for _, p := range m.View().Pods() {
		commit(state.ReportReadiness{Node: "ams", Pods: []state.Readiness{{UID: p.UID, Epoch: p.Epoch, Ready: p.Name != "unready.shop"}}})
	}

	const front = "selector: {app: web, tier: front}, "
	o := state.Object{Kind: state.ObjectService, Namespace: "shop", Name: "web", UID: "s"}
	for spec, want := range map[string]string{
		front + "ports: [{port: 80}]":                                  "a:80 b:80 c:80",
		front + "ports: [{port: 80, targetPort: 90}]":                  "a:90 b:90 c:90",
		front + "ports: [{port: 80, targetPort: http}]":                "a:81 b:82",
		front + "ports: [{port: 80, targetPort: http, protocol: UDP}]": "c:83",
		front + "ports: [{port: 80, protocol: SCTP}]":                  "",
		front + "ports: [{port: 80}], publishNotReadyAddresses: true":  "a:80 b:80 c:80 unready:80",
		front + "ports: [{port: 80}], type: ExternalName":              "",
		"selector: {app: web, absent: ''}, ports: [{port: 80}]":        "",
		"ports: [{port: 80}]":                                          "",
	} {
		o.Manifest = encode("spec: {" + spec + "}")
		commit(state.ChangeObjects{Put: []state.Object{o}})
		o.Generation++
		s := cache.Of(m.View()).Services[0]
		var got []string
		for _, port := range s.Ports {
			for _, e := range port.Endpoints {
				got = append(got, fmt.Sprintf("%s:%d", e.Pod.Name, e.Port))
			}
		}
		require.Equal(t, want, strings.Join(got, " "), spec)
		require.Same(t, s.Spec, cache.Of(m.View()).Services[0].Spec, "parsed twice")
		require.Equal(t, s.ClusterIP.IsValid(), Ranges(m.View()) != nil)
	}
}

func TestClusterIPsAloneMakesAServiceHeadless(t *testing.T) {
	require.Equal(t, "None", parseService([]byte(`{"spec":{"clusterIPs":["None"]}}`)).ClusterIP)
}
