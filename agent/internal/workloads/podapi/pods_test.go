package podapi

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestInvalidManifestFieldsAreCounted(t *testing.T) {
	for _, c := range []struct {
		spec, why string
		fields    []string
	}{
		{"restartPolicy: Sometimes", "1 field is invalid", []string{"spec.restartPolicy"}},
		{"restartPolicy: Sometimes, hostNetwork: true", "2 fields are invalid", []string{"spec.restartPolicy", "spec.hostNetwork"}},
	} {
		_, err := ParseManifest([]byte(`{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: web, image: web}], ` +
			c.spec + `}}`))
		require.Error(t, err)
		e := api.AsError(err)
		require.Equal(t, api.InvalidArgument, e.Code)
		require.Equal(t, c.why, e.Why)
		var fields []string
		for _, v := range e.Violations {
			fields = append(fields, v.Field)
		}
		require.ElementsMatch(t, c.fields, fields)
	}
}
