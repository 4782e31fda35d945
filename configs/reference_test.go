package configs

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite docs/reference/configuration.md")

const referencePage = "../docs/reference/configuration.md"

const referenceHead = `# Configuration

<!-- Generated from configs/config.go by: go test ./configs -run Reference -update -->

The agent reads ~/etc/drover/agent.yaml~ when it starts, or the file given with ~--config~. ~drover mesh init~ and
~drover mesh join~ write this file. After you edit it, run ~systemctl restart drover-agent~; pods keep running.

If a field is unknown or a value is invalid, the agent shows the line and exits with 2. A complete example is
~configs/agent.example.yaml~ in the repository, and ~/usr/share/doc/drover/examples/agent.yaml~ in the package.

The file is YAML or JSON, in UTF-8 or UTF-16, and may use anchors. It is limited to 64 KiB with its aliases expanded, and to 100
levels. Sizes take units such as GiB or Gi (powers of 1024) and GB or G (powers of 1000), rates such as mbit or Mbps, and
durations up to d for days.

| Field | Meaning | Valid values | Default |
|---|---|---|---|
`

func TestReferenceIsUpToDate(t *testing.T) {
	page := strings.ReplaceAll(referenceHead, "~", "`") + referenceRows(t, reflect.ValueOf(Default()), "", fieldComments(t))
	if *update {
		require.NoError(t, os.WriteFile(referencePage, []byte(page), 0o644))
	}
	committed, err := os.ReadFile(referencePage)
	require.NoError(t, err)
	require.Equal(t, page, string(committed), "the page is stale: run go test ./configs -run Reference -update")
}

// referenceRows returns a table row for each field of the struct defaults, and of the structs in it.
func referenceRows(t *testing.T, defaults reflect.Value, path string, comments map[string]string) string {
	t.Helper()
	var rows strings.Builder
	for field, value := range defaults.Fields() {
		name, want := join(path, field.Tag.Get("yaml")), field.Tag.Get("want")
		if field.Tag.Get("hidden") != "" {
			continue
		}
		if want == "" {
			rows.WriteString(referenceRows(t, value, name, comments))
			continue
		}
		meaning, ok := strings.CutPrefix(comments[defaults.Type().Name()+"."+field.Name], field.Name+" is ")
		require.True(t, ok, "%s needs a comment that starts with %q, for the reference", name, field.Name+" is")
		standard := ""
		if !value.IsZero() || value.Kind() == reflect.Bool {
			standard = strings.ReplaceAll(fmt.Sprintf("`%v`", value), " ", ", ") // only lists have spaces
		}
		fmt.Fprintf(&rows, "| `%s` | %s | %s | %s |\n", name, strings.ToUpper(meaning[:1])+meaning[1:], want, standard)
		if field.Type == reflect.TypeFor[[]BGPPeer]() {
			rows.WriteString(referenceRows(t, reflect.ValueOf(BGPPeer{}), name+"[]", comments))
		}
	}
	return rows.String()
}

// fieldComments maps Type.Field to the field's doc comment in config.go, on one line.
func fieldComments(t *testing.T) map[string]string {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "config.go", nil, parser.ParseComments)
	require.NoError(t, err)
	comments := map[string]string{}
	for node := range ast.Preorder(file) {
		spec, ok := node.(*ast.TypeSpec)
		if !ok {
			continue
		}
		if fields, ok := spec.Type.(*ast.StructType); ok {
			for _, field := range fields.Fields.List {
				for _, name := range field.Names {
					comments[spec.Name.Name+"."+name.Name] = strings.Join(strings.Fields(field.Doc.Text()), " ")
				}
			}
		}
	}
	return comments
}
