package pod

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

func TestAStartErrorQuotesNoSecret(t *testing.T) {
	const env = `, envFrom: [{secretRef: {name: s}}], env: [{name: DIR, value: "/opt/$(WORD)"}, {name: PLAIN, value: rose}]`
	failure := errors.New(`exec: "/opt/tulip/run": stat /opt/tulip/run: no such file or directory`)
	inputs := &podconfig.Inputs{Objects: map[string]podconfig.Object{"Secret s": {Data: map[string][]byte{"WORD": []byte("tulip")}}}}
	for container, path := range map[string]string{
		`command: ["$(DIR)/run"]`: "$(DIR)/run",
		`args: ["$(WORD)"]`:       "$(WORD)",
		`volumeMounts: [{name: v, mountPath: /v, subPathExpr: "a/$(WORD)"}]`: "a/$(WORD)",
		`command: ["$(PLAIN)", "--password=$(WORD)"]`:                        "",
	} {
		err := Spec{Manifest: parse(t, podWithVolume("emptyDir: {}", container+env)), inputs: inputs}.redact("main", failure)
		if path == "" {
			require.Same(t, failure, err)
			continue
		}
		require.EqualError(t, err, "no such file or directory; the details are withheld, because a Secret is part of the path "+path)
	}
}
