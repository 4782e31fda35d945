package cluster

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/drover-mesh/drover/internal/kube"
)

func TestNetworkPoliciesInAMove(t *testing.T) {
	const (
		deny      = "spec: {podSelector: {matchLabels: {app: web}}, policyTypes: [Ingress]}"
		denyOut   = "spec: {policyTypes: [Egress]}"
		open      = "spec: {policyTypes: [Ingress], ingress: [{from: [{ipBlock: {cidr: 10.244.0.0/16}}]}]}"
		holed     = "spec: {policyTypes: [Ingress], ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.244.0.0/16]}}]}]}"
		db        = "spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress], ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}"
		elsewhere = "{metadata: {namespace: data}, spec: {policyTypes: [Egress], egress: [{to: [{namespaceSelector: {matchLabels: {team: a}}}]}]}}"
	)
	for name, c := range map[string]struct {
		to                     kube.Place
		source, target         string // a policy
		sourceMode, targetMode string
		refusal, warning       string
	}{
		"within a cluster":         {to: nyc, source: deny, warning: "drover enforces it"},
		"ignored":                  {to: nyc, source: deny, sourceMode: "ignore", warning: "is not enforced"},
		"a peer within a cluster":  {to: nyc, source: db},
		"a peer that leaves":       {to: fra, source: db, refusal: "shop/rule admits the pod by a selector"},
		"a peer of another tenant": {to: fra, source: strings.Replace(db, "spec:", "metadata: {namespace: data}\nspec:", 1)},
		"a peer by its namespace":  {to: fra, source: elsewhere, refusal: "data/rule admits"},
		"a peer by address too":    {to: fra, source: strings.Replace(db, "from: [", "from: [{ipBlock: {cidr: 10.244.1.4/32}}, ", 1)},
		"a peer, tolerated":        {to: fra, source: db, sourceMode: "best-effort", warning: "admits the pod by a selector"},
		"isolation ends":           {to: fra, source: denyOut, target: open, refusal: "limits the pod's egress in cluster east", warning: "only for its traffic"},
		"the target ignores it":    {to: fra, source: denyOut, target: denyOut, targetMode: "ignore", refusal: "none would", warning: "is not enforced"},
		"only the source decides":  {to: fra, source: deny, targetMode: "best-effort", refusal: "none would", warning: "only for its traffic"},
		"its end is tolerated":     {to: fra, source: deny, sourceMode: "best-effort", warning: "only for its traffic"},
		"isolated in both":         {to: fra, source: deny, target: open, warning: "only for its traffic"},
		"its clients are shut out": {to: fra, target: holed, refusal: "would drop new connections"},
	} {
		t.Run(name, func(t *testing.T) {
			in := func(place kube.Place, policy, mode string) *cluster {
				objects := fake.NewClientBuilder().WithObjects(
					decode[corev1.Namespace](t, "metadata: {name: shop, labels: {team: a}, annotations: {drover.dev/network-policy: '"+mode+"'}}"))
				if policy != "" {
					objects.WithObjects(decode[networkingv1.NetworkPolicy](t, "metadata: {namespace: shop, name: rule}", policy))
				}
				return &cluster{api: objects.Build(), self: place}
			}
			m := kube.Move{Home: "east", Source: ams, Target: c.to, Pod: runningPod(t), Addr: netip.MustParseAddr("10.244.1.4")}
			var f kube.Findings
			require.NoError(t, in(ams, c.source, c.sourceMode).planNetworkPolicies(t.Context(), &m, &f))
			if m.CrossesClusters() {
				require.NoError(t, in(fra, c.target, c.targetMode).checkNetworkPolicies(t.Context(), m, m.Pod, &f))
			}
			requireRefusal(t, f, c.refusal)
			require.Contains(t, strings.Join(f.Warnings, "\n"), c.warning)
			require.Equal(t, c.warning == "", len(f.Warnings) == 0, f.Warnings)
		})
	}
}
