package support

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

const testManifest = `{"metadata": {"name": "postgres-0", "annotations": {"note": "in an annotation", "drover.dev/failover": "restart"}},
"spec": {"containers": [{"name": "main", "image": "postgres:17", "command": ["postgres", "--password=correcthorse"],
  "args": ["sh -c 'while true; do login k3yk3yk3y; done'"],
  "env": [{"name": "PASSWORD", "value": "two\n\"lines\""}, {"name": "DEBUG", "value": "true"}],
  "livenessProbe": {"httpGet": {"path": "/private", "httpHeaders": [{"name": "X-Key", "value": "in a header"}]}},
  "readinessProbe": {"periodSeconds": 3, "exec": {"command": ["check", "of the probe"]}}}]}}`

func testRedactor() *redactor {
	var s secrets
	s.addJSON([]byte(testManifest))
	s.addJSON([]byte(`{"Env": ["TOKEN=of the image"], "Cmd": ["` + strings.Repeat("abcdefghijklmnopqrstuvwxyz", 4) + `"]}`))
	s.addJSON([]byte(`{"auths": {"example.org": {"auth": "dXNlcjpvcGVuc2VzYW1l"}}}`))
	s.addEnvironment([]string{`OTEL_EXPORTER_OTLP_HEADERS="a=b,key=for%20traces"`, "HOME=/var/empty"})
	return s.redactor()
}

func TestRedactsText(t *testing.T) {
	r := testRedactor()
	for _, c := range [][2]string{
		{"open /tmp/correcthorse and /tmp/k3yk3yk3y", "open /tmp/# and /tmp/#"},
		{"in an annotation, in a header, of the probe, of the image, /private", "#, #, #, #, #"},
		{"err=" + strconv.Quote("bad "+strconv.Quote("two\n\"lines\"")), `err="bad \"#\""`},
		{"cut: abcdefghijklmnopqrstuvwxyzabcdefgh...", "cut: ##gh..."},
		{"denied: opensesame, dXNlcjpvcGVuc2VzYW1l, for traces", "denied: #, #, #"},
		{`Get "https://me:p@ss@example.org:5000/v2/blob?sig=1": EOF`, `Get "https://#@example.org:5000/#": EOF`},
		{"GET http://10.88.0.2:80/health?key=1: 500", "GET http://10.88.0.2:80/#: 500"},
		{"pulling me:pass@example.org/app and me:pass@localhost:5000/app", "pulling #@example.org/app and #@localhost:5000/app"},
		{"Authorization: Bearer abcdefgh.ijklmnop", "Authorization: Bearer #"},
		{"token eyJhbGciOiJS.eyJzdWIi.c2ln", "token #"},
		{"join drover1-" + strings.Repeat("a2", 40), "join #"},
		{"-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\nnext", "#\nnext"},
		{`code=invalid_argument error="env: bad x"` + "\nnext", `code=invalid_argument error="#"` + "\nnext"},
		{`"code":"invalid_argument","error":"env: bad x"}`, `"code":"invalid_argument","error":"#"`},
		{`why="running mysql -pabc in container db: exec: \"mysql -pabc\": not found"`, `why="running # in container db: exec: \"#`},
		{"main.(*T).seal(0xc000, {0x1f, 0x2e?, ...})\n\t/a.go:1 +0x1d\nrax    0x1f2e", "main.(*T).seal(...)\n\t/a.go:1 +0x1d\nrax    #"},
	} {
		assert.Equal(t, strings.ReplaceAll(c[1], "#", redacted), string(r.text([]byte(c[0]))))
	}
	const harmless = "pod postgres-0 of redis:7@sha256:0123 and example.org/a:1@sha256:45 has restart=true while in /var/empty"
	assert.Equal(t, harmless, string(r.text([]byte(harmless))))
}

func TestManifestKeepsOnlyListedFields(t *testing.T) {
	lines, err := jsonLines(manifests([]state.Pod{{Manifest: []byte(testManifest)}}))
	require.NoError(t, err)
	require.JSONEq(t, `{"metadata": {"name": "postgres-0", "annotations": {"note": "[redacted]", "drover.dev/failover": "restart"}},
"spec": {"containers": [{"name": "main", "image": "postgres:17", "env": [{"name": "PASSWORD"}, {"name": "DEBUG"}],
  "livenessProbe": {"httpGet": {}}, "readinessProbe": {"periodSeconds": 3, "exec": {}}}]}}`, string(lines))
}

func FuzzRedactedJSONStaysValid(f *testing.F) {
	f.Add(`exec: "a\`, "correcthorse")
	f.Add(`": "`, "http://a:b@c/d")
	r := testRedactor()
	f.Fuzz(func(t *testing.T, a, b string) {
		data, err := json.Marshal(map[string][]string{"key": {a, b}})
		require.NoError(t, err)
		var got map[string][]string
		require.NoError(t, json.Unmarshal(r.json(data), &got))
		require.Len(t, got["key"], 2)
		require.NotContains(t, got["key"][1], "correcthorse")
	})
}

func FuzzSecrets(f *testing.F) {
	f.Add(testManifest)
	f.Add("OTEL_X_HEADERS=a=%zz,,=")
	f.Fuzz(func(t *testing.T, input string) {
		var s secrets
		s.addJSON([]byte(input))
		s.addEnvironment([]string{input})
		for value := range s.values {
			require.GreaterOrEqual(t, len(value), minSecret)
		}
	})
}
