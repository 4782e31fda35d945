package manifest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestWhatWasIgnoredIsStillAccepted(t *testing.T) {
	rolling := func(fields string) string {
		return object("apps/v1", "Deployment", "spec: {strategy: {rollingUpdate: {"+fields+"}}, selector: {matchLabels: {a: b}},"+
			"template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}}")
	}
	const dev = "{apiVersion: v1, kind: Namespace, metadata: {name: a, labels: {env: dev}}}"
	for _, c := range []struct{ input, stored, notice string }{
		{rolling("maxSurge: 50%, maxUnavailable: 0"), `"maxUnavailable":0,"maxSurge":"50%"`, "^$"},
		{rolling("maxSurge: many, maxUnavailable: -1"), `"rollingUpdate":{}`, "maxSurge, maxUnavailable .*the default applies"},
		{object("v1", "Namespace", "") + "---\n" + dev, `^[^\n]*{"name":"a","labels":{"env":"dev"}}[^\n]*$`, "^$"},
		{strings.Replace(dev, "name: a", "name: A", 1), "^$", `an invalid Namespace \(f1:1: metadata.name`},
		{object("policy/v1", "PodDisruptionBudget", "spec: {minAvailable: 1, selector: {}}"), `"minAvailable":1,"selector":{}`, "^$"},
		{object("policy/v1beta1", "PodDisruptionBudget", "spec: {minAvailable: 1, selector: {}}"), `"policy/v1".*"minAvailable":1}`, "^$"},
		{object("policy/v1", "PodDisruptionBudget", "spec: {minAvailable: 1, maxUnavailable: 1}"), "^$", "set either"},
	} {
		at := func(level state.FeatureLevel) (stored, notices string) {
			set, err := ParseAt(files(c.input), "shop", level)
			require.NoError(t, err, c.input)
			requireStable(t, set)
			var all []string
			for _, o := range set.Objects {
				all = append(all, string(o.JSON))
			}
			return strings.Join(all, "\n"), strings.Join(set.Notices, "\n")
		}
		stored, notices := at(state.LevelWorkloads)
		assert.Regexp(t, c.stored, stored)
		assert.Regexp(t, c.notice, notices)
		stored, notices = at(state.LevelCopies)
		assert.NotRegexp(t, "rollingUpdate|Namespace|Budget", stored)
		assert.Contains(t, notices, "drover mesh upgrade")
	}
}
