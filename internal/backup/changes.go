package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/state"
)

// A Change is a record that differs from the backup.
type Change struct {
	Record  string          `json:"record"`
	Summary string          `json:"summary"`
	Before  json.RawMessage `json:"before,omitempty"`
	After   json.RawMessage `json:"after,omitempty"`
}

// changes compares two states. It works on their snapshots, so that no new kind of record can escape the review.
func changes(from, to state.View) ([]Change, error) {
	before, err := records(from)
	if err != nil {
		return nil, err
	}
	after, err := records(to)
	if err != nil {
		return nil, err
	}
	all := []Change{}
	for _, name := range differing(before, after) {
		c := Change{Record: name, Before: before[name], After: after[name]}
		c.Summary = c.summary() + secretsNamed(to, fields(c.After)["manifest"])
		all = append(all, c)
	}
	return all, nil
}

func differing(a, b map[string]json.RawMessage) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return bytes.Equal(a[key], b[key]) })
}

// fields returns the fields of a JSON object, or none for any other value.
func fields(record json.RawMessage) (all map[string]json.RawMessage) {
	if json.Unmarshal(record, &all) != nil {
		return nil
	}
	return all
}

// records returns the records of a state by name, without the bookkeeping that grants nothing.
func records(v state.View) (map[string]json.RawMessage, error) {
	snapshot, err := snapshotOf(v)
	if err != nil {
		return nil, err
	}
	all := map[string]json.RawMessage{}
	for table, content := range fields(snapshot) {
		if slices.Contains([]string{"index", "reign", "outcomes", "finished", "freedAddresses", "readyPods"}, table) {
			continue
		}
		var list []json.RawMessage
		if json.Unmarshal(content, &list) != nil {
			all[table] = content
		}
		for _, record := range list {
			var key struct{ ID, Kind, Namespace, Name, Node string }
			_ = json.Unmarshal(record, &key) // a record without these is named after its table
			name := cmp.Or(key.Kind, strings.TrimSuffix(table, "s")) + " " + cmp.Or(key.ID, state.QualifiedName(key.Namespace, key.Name), key.Node)
			for all[name] != nil { // one record must not hide another
				name += "'"
			}
			all[name] = record
		}
	}
	return all, nil
}

func (c Change) summary() string {
	const longest = 64 // bytes of a value that is shown
	before, after := fields(c.Before), fields(c.After)
	var parts []string
	switch {
	case c.After == nil:
		return "removed"
	case after == nil:
		return fmt.Sprintf("now %.*s", longest, c.After)
	case c.Before == nil:
		parts = append(parts, "new")
		for _, field := range []string{"node", "server", "site", "pod", "target", "removed"} {
			if after[field] != nil {
				parts = append(parts, fmt.Sprintf("%s %.*s", field, longest, after[field]))
			}
		}
	default:
		for _, field := range differing(before, after) {
			if was, is := string(before[field]), string(after[field]); max(len(was), len(is)) > longest {
				parts = append(parts, field+" changed")
			} else {
				parts = append(parts, field+" "+cmp.Or(was, "unset")+" -> "+cmp.Or(is, "unset"))
			}
		}
	}
	return strings.Join(parts, ", ")
}

// secretsNamed lists the Secrets whose name is anywhere in a manifest's spec.
func secretsNamed(v state.View, manifest json.RawMessage) string {
	var parsed struct{ Spec any }
	if json.Unmarshal(manifest, &parsed) != nil {
		return ""
	}
	spec, _ := json.Marshal(parsed.Spec) // undoes escapes; what was parsed can be encoded
	var names []string
	for _, o := range v.Objects(state.ObjectSecret) {
		if bytes.Contains(spec, []byte(strconv.Quote(o.Name))) {
			names = append(names, o.QualifiedName())
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; may read the Secrets " + strings.Join(names, ", ")
}
