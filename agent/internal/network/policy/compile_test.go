package policy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

// policyOf returns a policy as drover apply stores it.
func policyOf(t testing.TB, name, spec string) state.Object {
	t.Helper()
	text := fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s}, spec: {%s}}", name, spec)
	set, err := manifest.Parse([]manifest.File{{Name: name, Data: []byte(text)}}, "")
	require.NoError(t, err)
	return state.Object{Kind: state.ObjectNetworkPolicy, Namespace: state.DefaultNamespace, Name: name, UID: name, Manifest: set.Objects[0].JSON}
}

func testPods() []catalog.Pod {
	pod := func(namespace, app string, last byte, port int32) catalog.Pod {
		return catalog.Pod{
			Name: app, Namespace: namespace, Labels: map[string]string{"app": app}, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, last})},
			Ports: []corev1.ContainerPort{{Name: "main", ContainerPort: port, Protocol: corev1.ProtocolTCP}},
		}
	}
	return []catalog.Pod{pod("default", "web", 1, 80), pod("default", "db", 3, 5432), pod("shop", "web", 5, 8080), pod("shop", "db", 7, 5432)}
}

func testNamespaces(t *testing.T) map[string]labels.Set {
	m := state.New()
	m.Apply(state.RaiseFeatureLevel{Level: state.LevelWorkloads})
	require.Empty(t, m.Apply(state.ChangeObjects{Put: []state.Object{{
		Kind: state.ObjectNamespace, Namespace: "shop", Name: "shop", UID: "shop",
		Manifest: []byte(`{"metadata":{"labels":{"env":"dev","kubernetes.io/metadata.name":"default"}}}`),
	}}}).Reason)
	return namespacesOf(m.View(), testPods())
}

func describe(ingress, egress []allowList) string {
	var words []string
	for i, lists := range [][]allowList{ingress, egress} {
		for _, list := range lists {
			words = append(words, []string{"in", "out"}[i])
			for _, pod := range list.pods {
				words = append(words, pod.Name)
			}
			for _, r := range list.rules {
				words = append(words, "allow")
				if r.from != nil {
					words = append(words, fmt.Sprint("from", r.from.Prefixes()))
				}
				if r.to != nil {
					words = append(words, fmt.Sprint("to", r.to.Prefixes()))
				}
				if r.protocol != 0 {
					words = append(words, fmt.Sprintf("%d:%d-%d", r.protocol, r.first, r.last))
				}
			}
		}
	}
	return strings.NewReplacer("10.0.0", "", "/32", "").Replace(strings.Join(words, " "))
}

func TestCompile(t *testing.T) {
	const web, shop = "podSelector: {matchLabels: {app: web}}", "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}"
	from := func(peers string) string { return web + ", ingress: [{from: [" + peers + "]}]" }
	out := func(rule string) string { return web + ", policyTypes: [Egress], egress: [{" + rule + "}]" }
	for _, c := range [][2]string{
		{"", "in web db"},
		{"podSelector: {matchLabels: {app: none}}", ""},
		{"podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [web]}]}", "in db"},
		{web + ", policyTypes: [Ingress, Egress]", "in web out web"},
		{web + ", egress: []", "in web"},
		{web + ", egress: [{}]", "in web out web allow"},
		{web + ", policyTypes: [Egress], ingress: [{}]", "out web"},
		{web + ", policyTypes: [Ingress], egress: [{}]", "in web"},
		{from(""), "in web allow"},
		{from("{podSelector: {}}"), "in web allow from[.1 .3]"},
		{from("{podSelector: {matchLabels: {app: none}}}"), "in web allow from[]"},
		{from("{namespaceSelector: {}}"), "in web allow from[.1 .3 .5 .7]"},
		{from("{namespaceSelector: {matchLabels: {team: a}}}"), "in web allow from[]"},
		{from("{namespaceSelector: {matchLabels: {env: dev}}}"), "in web allow from[.5 .7]"},
		{from("{namespaceSelector: {matchExpressions: [{key: env, operator: NotIn, values: [dev]}]}}"), "in web allow from[.1 .3]"},
		{from("{namespaceSelector: {matchExpressions: [{key: env, operator: DoesNotExist}]}}"), "in web allow from[.1 .3]"},
		{from("{" + shop + ", " + web + "}"), "in web allow from[.5]"},
		{from("{" + shop + "}, {" + web + "}"), "in web allow from[.1 .5 .7]"},
		{from("{" + web + "}, {ipBlock: {cidr: 10.0.0.9/24, except: [10.0.0.0/25]}}"), "in web allow from[.1 .128/25]"},
		{from("{ipBlock: {cidr: '::/0', except: ['::/1']}}"), "in web allow from[8000::/1]"},
		{out("ports: [{port: 1}, {protocol: UDP}, {protocol: SCTP, port: 2, endPort: 9}]"), "out web allow 6:1-1 allow 17:0-65535 allow 132:2-9"},
		{"ingress: [{ports: [{port: main}]}]", "in web db allow to[.1] 6:80-80 allow to[.3] 6:5432-5432"},
		{out("ports: [{port: main}], to: [{" + shop + "}]"), "out web allow to[.7] 6:5432-5432 allow to[.5] 6:8080-8080"},
		{out("ports: [{port: other}, {port: main, protocol: UDP}]"), "out web"},
	} {
		assert.Equal(t, c[1], describe(compile([]state.Object{policyOf(t, "a", c[0])}, testPods(), testNamespaces(t))), c[0])
	}
}

func TestWhatIsInvalidAllowsNothing(t *testing.T) {
	const invalid = `"podSelector":{"matchExpressions":[{"key":"a","operator":"Near"}]}`
	for _, c := range [][2]string{
		{`"ingress":1`, "in web db out web db"},
		{invalid + `,"ingress":[{"from":[{` + invalid + `}]}]`, "in web db allow from[]"},
		{`"ingress":[{"from":[{"ipBlock":{"cidr":"0.0.0.0/0","except":["x"]}}]}]`, "in web db allow from[]"},
		{`"ingress":[{"ports":[{"protocol":"GRE"}]}]`, "in web db"},
	} {
		o := state.Object{Namespace: "default", Manifest: []byte(`{"spec":{` + c[0] + `}}`)}
		assert.Equal(t, c[1], describe(compile([]state.Object{o}, testPods(), testNamespaces(t))), c[0])
	}
}
