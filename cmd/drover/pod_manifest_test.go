package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

const redisPod = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec:\n  containers:\n  - name: redis\n    image: redis\n"

func TestPodManifestIsCheckedBeforeTheAgentIsAsked(t *testing.T) {
	const unquoted = redisPod + "    env: [{name: PORT, value: 80}]\n"
	for _, test := range []struct{ command, input, want string }{
		{"pod run -", unquoted, "stdin:8: spec.containers[0].env[0].value: want text, not a number: put the value in quotes"},
		{"pod run - -o yaml", unquoted, "field: spec.containers[0].env[0].value\n"},
		{"pod run - -n a.b", redisPod, "metadata.namespace: must not contain dots"},
		{"pod explain -f -", "", "stdin: the input is empty"},
	} {
		c, code := drover(t, t.TempDir()+"/none.sock", strings.Fields(test.command), func(c *cli) { c.in = strings.NewReader(test.input) })
		assert.Equal(t, exitUsage, code)
		assert.Contains(t, c.stderr.String(), test.want)
	}
}
