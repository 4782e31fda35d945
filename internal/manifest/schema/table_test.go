package schema

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite docs/reference/manifest-fields.md")

// classified returns the types that a manifest can reach through honoured fields, each before those that it contains.
func classified() []reflect.Type {
	var all []reflect.Type
	var visit func(reflect.Type)
	visit = func(t reflect.Type) {
		t = element(t)
		fields := table().fields[t]
		if slices.Contains(all, t) || len(fields) == 0 && t.Name() != "ResourceList" {
			return
		}
		all = append(all, t)
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			if table().rules[fieldKey{t.Name(), name}].class == honoured {
				visit(fields[name])
			}
		}
	}
	for _, k := range kinds() {
		if k.class == honoured || k.class == stored {
			visit(k.goType)
		}
	}
	return all
}

// A newer k8s.io/api fails this test until its new fields have a class.
func TestEveryFieldHasOneClass(t *testing.T) {
	left := allRules()
	for _, owner := range classified() {
		var names []string
		for _, r := range left[owner.Name()] {
			names = append(names, strings.Fields(r.names)...)
		}
		delete(left, owner.Name())
		if owner.Kind() == reflect.Struct {
			assert.ElementsMatch(t, slices.Collect(maps.Keys(table().fields[owner])), names, owner.Name())
		}
	}
	assert.Empty(t, left, "no manifest reaches these rules")
}

func row(owner string, r rule) string {
	class, why := map[class]string{honoured: "honoured", ignored: "ignored", stored: "ignored, but stored", refused: "refused"}[r.class], r.why
	if r.except != nil && r.class != honoured {
		class += ", unless `" + strings.Join(r.except, "` or `") + "`"
	}
	if r.notIn != "" {
		why = "refused in `" + r.notIn + "`: " + why
	}
	if r.class == refused {
		why = cmp.Or(why, "not implemented")
	}
	return fmt.Sprintf("| %s | `%s` | %s | %s |\n", owner, strings.ReplaceAll(r.names, " ", "`, `"), class, why)
}

func TestReferenceIsCurrent(t *testing.T) {
	const path, marker = "../../../docs/reference/manifest-fields.md", "<!-- The rest is generated: go test ./internal/manifest/schema -update -->\n"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	introduction, _, _ := strings.Cut(string(page), marker)
	var want strings.Builder
	want.WriteString(introduction + marker + "\n## Kinds\n\nAll other kinds are refused.\n\n| apiVersion | kind | class | note |\n|---|---|---|---|\n")
	for _, k := range kinds() {
		want.WriteString(row(k.apiVersion, k.rule))
	}
	want.WriteString("\n## Fields\n\nTypes are named as in the Kubernetes API reference.\n\n| type | fields | class | note |\n|---|---|---|---|\n")
	for _, owner := range classified() {
		for _, r := range allRules()[owner.Name()] {
			want.WriteString(row(owner.Name(), r))
		}
	}
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want.String()), 0o600))
		return
	}
	require.Equal(t, want.String(), string(page), "run this test with -update")
}
