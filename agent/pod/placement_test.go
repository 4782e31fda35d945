package pod

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func parsePlacement(spec string) (*Manifest, error) {
	spec = strings.NewReplacer("REQUIRED", requiredTerms[1:], "PREFERRED", preferredTerms[1:]).Replace(spec)
	return ParseManifest([]byte(`apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, labels: {rev: v2}}
spec:
  containers: [{name: main, image: web}]
  ` + spec))
}

func TestPlacementRulesAreTranslated(t *testing.T) {
	m, err := parsePlacement(`affinity:
    nodeAffinity:
      REQUIRED: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [ams]}]}, {}]}
      PREFERRED: [{weight: 3, preference: {matchExpressions: [{key: cores, operator: Gt, values: ["4"]}]}}]
    podAffinity:
      REQUIRED: [{topologyKey: rack, labelSelector: {matchLabels: {app: db}}}]
    podAntiAffinity:
      PREFERRED:
      - weight: 7
        podAffinityTerm: {topologyKey: rack, labelSelector: {}, mismatchLabelKeys: [rev], namespaceSelector: {}, namespaces: [a]}
  topologySpreadConstraints:
  - {topologyKey: rack, maxSkew: 2, minDomains: 3, labelSelector: {}, matchLabelKeys: [rev, absent], nodeTaintsPolicy: Honor}
  - {topologyKey: row, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, nodeAffinityPolicy: Ignore}
  tolerations: [{operator: Exists}, {key: gpu, value: big, effect: NoSchedule}]`)
	require.NoError(t, err)
	is := func(key, operator, value string) state.Selector {
		return state.Selector{{Key: key, Operator: operator, Values: []string{value}}}
	}
	require.Equal(t, &state.Placement{
		Nodes: []state.NodeTerm{{Selector: is(state.LabelNodeName, "In", "ams")}, {Selector: state.Selector{{}}}, {Selector: is("cores", "Gt", "4"), Weight: 3}},
		Pods: []state.PodTerm{
			{Selector: is("app", "In", "db"), Namespaces: []state.Selector{is(state.LabelNamespace, "In", "shop")}, TopologyKey: "rack"},
			{Selector: is("rev", "NotIn", "v2"), Namespaces: []state.Selector{nil, is(state.LabelNamespace, "In", "a")}, TopologyKey: "rack", Anti: true, Weight: 7},
		},
		Spread: []state.SpreadRule{
			{Selector: is("rev", "In", "v2"), TopologyKey: "rack", MaxSkew: 2, MinDomains: 3, HonorTaints: true},
			{Selector: state.Selector{{}}, TopologyKey: "row", MaxSkew: 1, Preferred: true, IgnoreAffinity: true},
		},
		Tolerations: []state.Toleration{{AnyValue: true}, {Key: "gpu", Value: "big", Effect: state.NoSchedule}},
	}, m.Needs().Placement)

	m, err = parsePlacement("")
	require.NoError(t, err)
	require.Nil(t, m.Needs().Placement, "a plain pod must not need a feature level")
}

func TestBadPlacementRules(t *testing.T) {
	node := func(expression string) string {
		return "affinity: {nodeAffinity: {REQUIRED: {nodeSelectorTerms: [{matchExpressions: [" + expression + "]}]}}}"
	}
	pod := func(term string) string { return "affinity: {podAffinity: {REQUIRED: [" + term + "]}}" }
	for want, spec := range map[string]string{
		"operator: is required":    node("{key: a}"),
		`"in" is not one of`:       node("{key: a, operator: in}"),
		"In needs at least one":    node("{key: a, operator: In}"),
		"values: must be empty":    node("{key: a, operator: Exists, values: [b]}"),
		"exactly one integer":      node("{key: a, operator: Gt, values: [b]}"),
		"values[0]":                node(`{key: a, operator: In, values: ["a\nb"]}`),
		"limit of 1024":            node("{key: a, operator: In, values: [" + strings.Repeat("a,", 1024) + "]}"),
		"topologyKey":              pod("{labelSelector: {}}"),
		`"Gt" is not one of`:       pod(`{topologyKey: a, labelSelector: {matchExpressions: [{key: a, operator: Gt, values: ["1"]}]}}`),
		"only by the label":        pod("{topologyKey: a, namespaceSelector: {matchLabels: {team: a}}}"),
		"weight: 0 is not between": "affinity: {nodeAffinity: {PREFERRED: [{preference: {}}]}}",
		"maxSkew: must be":         "topologySpreadConstraints: [{topologyKey: a}]",
		"minDomains: must be":      "topologySpreadConstraints: [{topologyKey: a, maxSkew: 1, minDomains: 2, whenUnsatisfiable: ScheduleAnyway}]",
		"key: is required":         "tolerations: [{value: a}]",
		"value: must be empty":     "tolerations: [{key: a, operator: Exists, value: a}]",
		"limit of 64":              "tolerations: [" + strings.Repeat("{key: a},", 65) + "]",
	} {
		_, err := parsePlacement(spec)
		require.ErrorContains(t, err, want)
	}
}
