// Package schema decodes Kubernetes objects strictly, and says for each kind and field whether drover honours, ignores or
// refuses it. docs/reference/manifest-fields.md is generated from its table.
package schema

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"sync"

	"github.com/drover-mesh/drover/state"
)

type class uint8

const (
	refused  class = iota // ignoring it would change what the program does or may do
	honoured              // acted on as in Kubernetes
	ignored               // dropped, with a notice
	stored                // kept without effect, with a notice
)

// rule gives a class to some fields of one Kubernetes type.
type rule struct {
	class  class
	names  string // separated by spaces
	why    string
	except []string // values that are honoured whatever the class
	notIn  string   // an honoured field is refused in paths that contain this
	usual  string   // an honoured field with this value is dropped

	since state.FeatureLevel // below it, an honoured field is ignored
}

func honour(names string) rule      { return rule{class: honoured, names: names} }
func ignore(names, why string) rule { return rule{class: ignored, names: names, why: why} }
func refuse(names, why string) rule { return rule{class: refused, names: names, why: why} }

func (r rule) unless(values ...string) rule {
	r.except = values
	return r
}

func (r rule) outside(path, why string) rule {
	r.notIn, r.why = path, why
	return r
}

// byDefault drops a field that has its default value, as earlier releases did. Otherwise the same manifest would replace their pods.
func (r rule) byDefault(value string) rule {
	r.usual = value
	return r
}

// from marks fields that earlier releases ignored. They can't be refused below the level, because those releases accepted them.
func (r rule) from(level state.FeatureLevel) rule {
	r.since = level
	return r
}

// at returns the rule that holds in a mesh of that level.
func (r rule) at(level state.FeatureLevel) rule {
	if level < r.since {
		if r.class == ignored { // earlier releases honoured only the first of its values, the default
			r.except = r.except[:min(len(r.except), 1)]
		}
		r.class, r.why = ignored, needsLevel(r.since)
	}
	return r
}

func needsLevel(level state.FeatureLevel) string {
	return fmt.Sprintf("no effect below feature level %d: run drover mesh upgrade, and apply it again", level)
}

// rules maps the name of a Kubernetes type to the rules of its fields. A field without a rule is refused.
type rules map[string][]rule

func allRules() rules {
	all := objectRules()
	for _, more := range []rules{networkRules(), podRules(), containerRules(), volumeRules(), placementRules()} {
		maps.Copy(all, more)
	}
	return all
}

type fieldKey struct{ owner, name string }

// index is the table in the form for lookups.
type index struct {
	kinds  map[string]kind
	rules  map[fieldKey]rule
	fields map[reflect.Type]map[string]reflect.Type // by JSON name
}

// table is built once, because agents parse the manifests of their pods often.
var table = sync.OnceValue(func() *index {
	x := &index{kinds: map[string]kind{}, rules: map[fieldKey]rule{}, fields: map[reflect.Type]map[string]reflect.Type{}}
	for owner, list := range allRules() {
		for _, r := range list {
			for name := range strings.FieldsSeq(r.names) {
				x.rules[fieldKey{owner, name}] = r
			}
		}
	}
	for _, k := range kinds() {
		for name := range strings.FieldsSeq(k.names) {
			x.kinds[name] = k
		}
		if k.goType != nil {
			x.addType(k.goType)
		}
	}
	return x
})

func (x *index) addType(t reflect.Type) {
	if t = element(t); t.Kind() != reflect.Struct || x.fields[t] != nil {
		return
	}
	x.fields[t] = map[string]reflect.Type{}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case name == "" && field.Anonymous:
			x.addType(field.Type)
			maps.Copy(x.fields[t], x.fields[field.Type])
		case name != "" && name != "-":
			x.addType(field.Type)
			x.fields[t][name] = field.Type
		}
	}
}

// element returns the type behind pointers and lists.
func element(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t
}
