package manifest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestServiceFieldsAreKeptOrCauseANotice(t *testing.T) {
	for field, kept := range map[string][2]bool{ // below the level, and at it
		"externalTrafficPolicy: Cluster":                          {true, true},
		"externalTrafficPolicy: Local":                            {false, true},
		"externalTrafficPolicy: local":                            {false, false},
		"sessionAffinityConfig: {clientIP: {timeoutSeconds: -1}}": {false, true},
		"healthCheckNodePort: 30000":                              {false, false},
	} {
		for i, level := range []state.FeatureLevel{state.LevelCopies, state.LevelWorkloads} {
			text := "apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {ports: [{port: 80}], " + field + "}"
			set, err := ParseAt([]File{{Name: "in.yaml", Data: []byte(text)}}, "", level)
			require.NoError(t, err)
			name, _, _ := strings.Cut(field, ":")
			assert.Equal(t, kept[i], strings.Contains(string(set.Objects[0].JSON), name), "%s at %d", field, level)
			assert.Equal(t, kept[i], len(set.Notices) == 0, "%s at %d", field, level)
		}
	}
}

func TestRelaxedVariableNamesNeedALevel(t *testing.T) {
	for env, want := range map[string]state.FeatureLevel{
		`env: [{name: a.b-c}], envFrom: [{secretRef: {name: a}}]`: state.LevelBase,
		`env: [{name: "Logging:Level"}]`:                          state.LevelWorkloads,
		`envFrom: [{prefix: "1 ", secretRef: {name: a}}]`:         state.LevelWorkloads,
	} {
		spec := "spec: {restartPolicy: Never, containers: [{name: a, image: a, " + env + "}]}"
		text := "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n" + spec + "\n---\napiVersion: batch/v1\nkind: Job\nmetadata: {name: b}\nspec: {template: {" + spec + "}}"
		set, err := Parse([]File{{Name: "in.yaml", Data: []byte(text)}}, "")
		require.NoError(t, err)
		for _, o := range set.Objects {
			level, _ := o.Requires()
			assert.Equal(t, want, level, "%s with %s", o.Kind, env)
		}
	}
}
