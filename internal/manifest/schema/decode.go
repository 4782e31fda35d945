package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kjson "sigs.k8s.io/json"

	"github.com/drover-mesh/drover/internal/yamlfile"
	"github.com/drover-mesh/drover/state"
)

const (
	// MaxProblems is the number of problems after which the checks of an object stop.
	MaxProblems = 50
	// maxItems limits the containers, variables, keys and the like in one object. Each {} decodes to hundreds of bytes.
	maxItems = 20_000
)

// Problem is a mistake at a path such as spec.containers[0].image. It never quotes a value that could be secret.
type Problem struct{ Field, Reason string }

// Notice names a field or kind that is accepted but has no effect.
type Notice struct{ Name, Outcome, Why string }

// Result is a decoded object.
type Result struct {
	// Object points to the Kubernetes type, without the ignored fields. It is nil if the kind is ignored or the document
	// can't be decoded. Its values are not validated.
	Object   metav1.Object
	Problems []Problem
	Notices  []Notice
	// Unsupported is set if the only problem is a kind that drover does not have, and that is no misspelling. It says what to do instead.
	Unsupported string
}

// Decode decodes one object and applies the table to it.
func Decode(doc yamlfile.Document) Result { return DecodeAt(doc, state.MaxFeatureLevel) }

// DecodeAt is [Decode] for a mesh of that feature level.
func DecodeAt(doc yamlfile.Document, level state.FeatureLevel) Result {
	d := decoder{index: table(), level: level}
	if isCompose(doc) {
		d.failf("", "not a Kubernetes object, but a Compose file: convert it with kompose convert")
		return d.Result
	}
	k, ok := d.kind(doc.Text("apiVersion"), doc.Text("kind"))
	if !ok {
		return d.Result
	}
	if err := d.decode(doc.JSON(), k); err != nil {
		d.failf("", "%v", err)
	}
	return d.Result
}

// isCompose recognizes a Compose file by its first service.
func isCompose(doc yamlfile.Document) bool {
	services := doc.Keys("services")
	return doc.Text("kind") == "" && len(services) > 0 && len(doc.Keys("services."+services[0])) > 0
}

type decoder struct {
	*index
	Result
	level     state.FeatureLevel
	items     int
	malformed bool // a value has the wrong type
}

func (d *decoder) failf(at, format string, args ...any) {
	if len(d.Problems) < MaxProblems {
		d.Problems = append(d.Problems, Problem{at, fmt.Sprintf(format, args...)})
	}
}

func (d *decoder) notice(name string, c class, why string) {
	n := Notice{name, "ignored", why}
	if c == stored {
		n.Outcome = "stored without effect"
	}
	if !slices.Contains(d.Notices, n) {
		d.Notices = append(d.Notices, n)
	}
}

func (d *decoder) kind(apiVersion, name string) (kind, bool) {
	k, known := d.kinds[name]
	k.rule = k.at(d.level)
	switch {
	case name == "":
		d.failf("", "not a Kubernetes object: want a map with apiVersion, kind and metadata")
	case !known:
		advice := "docs/reference/manifest-fields.md lists the kinds"
		if meant := yamlfile.Nearest(name, slices.Sorted(maps.Keys(d.kinds))); meant != "" {
			advice = fmt.Sprintf("did you mean %q?", meant)
		} else {
			d.Unsupported = advice
		}
		d.failf("kind", "%s is not supported: %s", yamlfile.Quote(name), advice)
	case k.class == refused:
		d.Unsupported = k.why
		d.failf("kind", "%s is not supported: %s", name, k.why)
	case apiVersion != k.apiVersion && (k.class != ignored && k.since == 0 || apiVersion != k.apiVersion+"beta1"):
		d.failf("apiVersion", "want %s for a %s, not %s", k.apiVersion, name, yamlfile.Quote(apiVersion))
	case k.class != honoured:
		d.notice(name, k.class, k.why)
	}
	return k, len(d.Problems) == 0
}

func (d *decoder) decode(data []byte, k kind) error {
	var fields map[string]any
	reader := json.NewDecoder(bytes.NewReader(data))
	reader.UseNumber()
	if err := reader.Decode(&fields); err != nil {
		return err
	}
	d.dropBindings(fields)
	if d.walk("", fields, k.goType, k.class != ignored); d.items > maxItems {
		return fmt.Errorf("the object has more than the limit of %d containers, variables, keys and similar items", maxItems)
	}
	if d.malformed || k.class == ignored || len(d.Problems) == MaxProblems {
		return nil
	}
	data, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	object, _ := reflect.TypeAssert[metav1.Object](reflect.New(k.goType)) // every kind has metadata
	strict, err := kjson.UnmarshalStrict(data, object)
	if err = errors.Join(append(strict, err)...); err == nil {
		d.Object = object
	}
	return err
}

// walk compares a JSON value with its Go type, since Kubernetes' decoder stops at the first wrong value and does not say
// where it is. With classify, walk also applies the table.
func (d *decoder) walk(at string, value any, t reflect.Type, classify bool) {
	if value == nil || d.items > maxItems || len(d.Problems) == MaxProblems {
		return
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if why := mismatch(value, t); why != "" {
		d.malformed = true
		d.failf(at, "%s", why)
		return
	}
	switch value := value.(type) {
	case []any:
		if t.Elem().Kind() == reflect.Struct {
			d.items += len(value)
		}
		for i, item := range value {
			d.walk(fmt.Sprintf("%s[%d]", at, i), item, t.Elem(), classify)
		}
	case map[string]any:
		if t.Kind() == reflect.Map {
			d.items += len(value)
		}
		if t == reflect.TypeFor[metav1.FieldsV1]() || d.items > maxItems {
			return
		}
		if classify {
			d.dropByContext(value, t)
		}
		for _, name := range slices.Sorted(maps.Keys(value)) {
			if len(d.Problems) < MaxProblems && !d.field(strings.TrimPrefix(at+"."+name, "."), name, value[name], t, classify) {
				delete(value, name)
			}
		}
	}
}

// field checks one member of a struct or map, and reports whether to keep it.
func (d *decoder) field(at, name string, value any, owner reflect.Type, classify bool) bool {
	t := d.fields[owner][name]
	if owner.Kind() == reflect.Map {
		t, classify = owner.Elem(), classify && owner == reflect.TypeFor[corev1.ResourceList]()
	}
	if t == nil {
		d.failf(at, "unknown field: %s", d.suggest(name, owner))
		return false
	}
	r := d.rules[fieldKey{owner.Name(), name}].at(d.level)
	if r.class == honoured && r.notIn != "" && strings.Contains(at, r.notIn) {
		r.class = refused
	}
	if !classify || r.class == honoured || r.except != nil && slices.Contains(r.except, fmt.Sprint(value)) {
		d.walk(at, value, t, classify)
		return r.usual == "" || r.usual != fmt.Sprint(value)
	}
	before := len(d.Problems)
	d.walk(at, value, t, false)
	switch {
	case unset(value), name == "spec": // the kind has the notice for its spec
	case r.class != refused:
		d.notice(noticeName(name, owner), r.class, r.why)
	case r.names == "" && yamlfile.Nearest(name, []string{"cpu", "memory"}) != "":
		d.failf(at, "unknown resource: %s", yamlfile.Suggest(name, []string{"cpu", "memory"}))
	case r.except == nil:
		d.failf(at, "not supported%s", because(r.why))
	case len(d.Problems) == before:
		d.failf(at, "%.64s is not supported%s", fmt.Sprint(value), because(r.why))
	}
	return r.class == stored
}

// noticeName avoids a notice that reads as if the resources of containers were ignored.
func noticeName(name string, owner reflect.Type) string {
	if name == "resources" && owner == reflect.TypeFor[corev1.PersistentVolumeClaimSpec]() {
		return "a claim's size"
	}
	return name
}

func (d *decoder) suggest(name string, owner reflect.Type) string {
	if meant := yamlfile.Nearest(name, slices.Sorted(maps.Keys(d.fields[owner]))); meant != "" {
		return fmt.Sprintf("did you mean %q?", meant)
	}
	return "check its spelling and indentation"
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
	case map[string]any:
		return len(value) == 0
	case []any:
		return len(value) == 0
	}
	return value == nil || value == ""
}
