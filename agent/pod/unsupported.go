package pod

import (
	"fmt"
	"maps"
	"slices"
)

// field describes what a manifest may hold at one path. A field that is missing from its parent's members is not
// supported.
type field struct {
	members map[string]*field // of a mapping
	items   *field            // of a sequence
	open    bool              // anything below is allowed: labels, annotations, lists of strings
	only    []any             // if set, the only values allowed; they request the default behaviour
	why     string            // why the field, or any other value, is not supported
}

// rejectUnsupported reports every field that is set but would not be honoured. unknownPaths holds the paths that
// Kubernetes itself doesn't know, which have already been reported.
func (e *ManifestError) rejectUnsupported(document map[string]any, unknownPaths map[string]bool) {
	e.walk("", document, supported(), unknownPaths)
}

func (e *ManifestError) walk(at string, value any, allowed *field, unknownPaths map[string]bool) {
	if unknownPaths[at] || unset(value) {
		return
	}
	switch {
	case allowed == nil:
		e.add(at, "not supported yet")
		return
	case allowed.open:
		return
	case allowed.only != nil:
		if !slices.Contains(allowed.only, value) {
			e.add(at, "%v is not supported%s", value, because(allowed.why))
		}
		return
	case allowed.members == nil && allowed.items == nil:
		e.add(at, "not supported%s", because(allowed.why))
		return
	}
	switch value := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			path := name
			if at != "" {
				path = at + "." + name
			}
			e.walk(path, value[name], allowed.members[name], unknownPaths)
		}
	case []any:
		for i, item := range value {
			e.walk(fmt.Sprintf("%s[%d]", at, i), item, allowed.items, unknownPaths)
		}
	}
}

func because(why string) string {
	if why == "" {
		return " yet"
	}
	return ": " + why
}

// unset reports whether a value is empty, as in the output of `kubectl --dry-run -o yaml`: null, "", {} or [].
func unset(value any) bool {
	switch value := value.(type) {
	case nil:
		return true
	case string:
		return value == ""
	case map[string]any:
		return len(value) == 0
	case []any:
		return len(value) == 0
	}
	return false
}
