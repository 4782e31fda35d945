package objects

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/pmezard/go-difflib/difflib"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/state"
)

// A document is a decoded manifest of any kind.
type document map[string]any

func decode(manifest []byte) (d document, err error) {
	err = kjson.UnmarshalCaseSensitivePreserveInts(manifest, &d)
	return d, err
}

// child returns the map at a path, or nil.
func (d document) child(path string) document {
	m, _ := d.at(path).(map[string]any)
	return m
}

// make returns the map at a path, which it creates if needed.
func (d document) make(path string) document {
	for key := range strings.SplitSeq(path, ".") {
		if d.child(key) == nil {
			d[key] = map[string]any{}
		}
		d = d.child(key)
	}
	return d
}

// at returns the value at a path such as "spec.selector", or nil.
func (d document) at(path string) any {
	if key, rest, nested := strings.Cut(path, "."); nested {
		return d.child(key).at(rest)
	}
	return d[path]
}

// changedImmutableFields returns the fields that differ although Kubernetes doesn't let them change.
func changedImmutableFields(kind state.ObjectKind, before, after document) (changed []string) {
	fields := map[state.ObjectKind][]string{
		state.ObjectDeployment:  {"spec.selector"},
		state.ObjectDaemonSet:   {"spec.selector"},
		state.ObjectStatefulSet: {"spec.selector", "spec.volumeClaimTemplates"},
		state.ObjectJob:         {"spec.selector", "spec.template", "spec.completions", "spec.completionMode"},
		state.ObjectSecret:      {"type"},
	}[kind]
	if immutable, _ := before["immutable"].(bool); immutable {
		fields = append(fields, "immutable", "data", "binaryData")
	}
	for _, path := range fields {
		if was, is := before.at(path), after.at(path); !reflect.DeepEqual(was, is) && (path != "spec.template" || !sameButDiskLimits(was, is)) {
			changed = append(changed, path)
		}
	}
	return changed
}

// mask is not valid base64, so applying a masked Secret fails instead of overwriting its values.
const mask = "***"

// maskSecrets replaces the values in two versions of a Secret, and marks those that differ.
func maskSecrets(before, after document) {
	old, current := before.child("data"), after.child("data")
	for key := range current {
		if _, ok := old[key]; !ok {
			current[key] = mask
		}
	}
	for key, was := range old {
		switch value, ok := current[key]; {
		case !ok:
			old[key] = mask
		case value == was:
			old[key], current[key] = mask, mask
		default:
			old[key], current[key] = mask+" (before)", mask+" (after)"
		}
	}
}

// maxDiffLines bounds each side of a diff, whose cost grows faster than its length.
const maxDiffLines = 5000

// diff returns a unified diff of two versions of an object, as YAML. before is nil for a new object. It masks a Secret in place.
func diff(key state.ObjectKey, before, after document) (string, error) {
	if key.Kind == state.ObjectSecret {
		maskSecrets(before, after)
	}
	name := strings.ToLower(string(key.Kind)) + "/" + state.QualifiedName(key.Namespace, key.Name)
	var lines [2][]string
	for i, d := range []document{before, after} {
		if d == nil {
			continue
		}
		delete(d, "status")
		text, err := yaml.Marshal(d)
		if err != nil {
			return "", fmt.Errorf("comparing %s: %w", key, err)
		}
		if lines[i] = difflib.SplitLines(strings.TrimSuffix(string(text), "\n")); len(lines[i]) > maxDiffLines {
			return fmt.Sprintf("%s differs, and has more than %d lines\n", name, maxDiffLines), nil
		}
	}
	return difflib.GetUnifiedDiffString(difflib.UnifiedDiff{A: lines[0], B: lines[1], FromFile: "mesh/" + name, ToFile: "input/" + name, Context: 3})
}
