package ui

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/agent/api"
)

func TestStructuredOutputEscapesControlCharactersAndKeepsThem(t *testing.T) {
	want := map[string]string{"note": "é\x1b[2J\u009b2J\u0085\x7f\r\n\t"}
	for _, format := range []string{"json", "yaml"} {
		var out bytes.Buffer
		require.NoError(t, Encode(Escaping(&out), format, want))
		require.NotRegexp(t, `[^\PC\n]`, out.String())
		var got map[string]string
		require.NoError(t, yaml.Unmarshal(out.Bytes(), &got))
		require.Equal(t, want, got)
	}
}

func TestTextCannotForgeALine(t *testing.T) {
	const text = "a\u202e\nNode: forged"
	var out strings.Builder
	require.NoError(t, Fields(&out, [2]string{"Annotations", text}))
	require.Equal(t, "Annotations:  a \n              Node: forged\n", out.String())
	require.NoError(t, WritePreflight(&out, api.Preflight{Warnings: []string{text}, Refusals: []api.Refusal{{Reason: text, Cure: text}}}))
	WriteError(&out, api.Error{Why: text, Cure: text, Violations: []api.Violation{{Why: text}}})
	(&Screen{Out: &out}).Line("%s", text)
	require.Equal(t, 8, strings.Count(out.String(), "  Node: forged"), out.String())
}

func TestScreenErasesItsLineThroughEscaping(t *testing.T) {
	var out strings.Builder
	s := Screen{Out: Escaping(&out), Width: func() int { return 80 }}
	s.Overwrite("a")
	s.Clear()
	require.Equal(t, "a\r\x1b[K", out.String())
}
