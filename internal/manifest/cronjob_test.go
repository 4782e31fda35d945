package manifest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

const nightly = `apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: "30 2 * * *"
  timeZone: Europe/Amsterdam
  concurrencyPolicy: Forbid
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: backup}]}}}}
`

func TestCronJobIsChecked(t *testing.T) {
	set, err := Parse([]File{{Name: "in", Data: []byte(nightly)}}, "")
	require.NoError(t, err)
	level, _ := set.Objects[0].Requires()
	assert.Equal(t, state.LevelOperations, level)
	set, err = Parse([]File{{Name: "in", Data: []byte(strings.Replace(nightly, "* * *", "30 2 *", 1))}}, "")
	require.NoError(t, err)
	assert.Equal(t, []string{"never runs: CronJob nightly (its schedule names a day that does not exist)"}, set.Notices)
	for edit, want := range map[[2]string]string{
		{"30 2", "30 25"}:                    "in:5: spec.schedule: end of range (25)",
		{"Amsterdam", "Amsterdm"}:            "in:6: spec.timeZone",
		{"Forbid", "forbid"}:                 `did you mean "Forbid"?`,
		{"Never", "Always"}:                  "in:8: spec.jobTemplate.spec.template.spec.restartPolicy",
		{"nightly", strings.Repeat("n", 53)}: "no more than 52 characters",
	} {
		_, err := Parse([]File{{Name: "in", Data: []byte(strings.Replace(nightly, edit[0], edit[1], 1))}}, "")
		assert.ErrorContains(t, err, want)
	}
}

func TestUnsupportedKindsAreSkippedOnRequest(t *testing.T) {
	input := func(kind string) []File {
		return []File{{Name: "in", Data: []byte(nightly + "---\n{apiVersion: x/v1, kind: " + kind + ", metadata: {name: web}}")}}
	}
	_, err := Parse(input("Ingress"), "")
	require.ErrorContains(t, err, "docs/network/https.md")
	assert.Contains(t, APIError(err).Cure, "--skip-unsupported")
	assert.Len(t, APIError(err).Violations, 1)

	skipping := Options{SkipUnsupported: true}
	for _, kind := range []string{"Ingress", "ServiceMonitor"} {
		set, err := skipping.Parse(input(kind), state.MaxFeatureLevel)
		require.NoError(t, err)
		assert.Len(t, set.Objects, 1)
		assert.Regexp(t, "^skipped: "+kind+" web", set.Notices[0])
	}
	_, err = skipping.Parse(input("Deploymnt"), state.MaxFeatureLevel)
	assert.ErrorContains(t, err, `did you mean "Deployment"?`)
}
