// Package manifest reads files of Kubernetes manifests into validated, normalised objects. It needs neither a mesh nor images.
package manifest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/manifest/schema"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/internal/yamlfile"
	"github.com/drover-mesh/drover/state"
)

// The limits of one input, in addition to those of each file in package yamlfile.
const (
	MaxSize       = yamlfile.MaxSize // of all files together, also with their aliases expanded
	MaxObjects    = 10_000
	MaxObjectSize = state.MaxObject // as JSON
	maxMistakes   = 20
)

// File is YAML or JSON in any encoding that package yamlfile reads. Name appears in messages.
type File struct {
	Name string
	Data []byte
}

// Object is one accepted object.
type Object struct {
	Kind, Namespace, Name string
	// JSON encodes the Kubernetes type, with its namespace and without ignored fields. A Secret's stringData is merged into
	// its data. Parsing it again gives the same bytes.
	JSON []byte
	File string
	Line int
}

// Set is the content of an input.
type Set struct {
	Objects []Object // in the input's order
	Notices []string // what is accepted without effect, one line for each reason
}

// Parse reads all objects of the files, or none. namespace, if set, is for objects that name none, and no object may name
// another. [Mistakes] takes the error apart.
func Parse(files []File, namespace string) (Set, error) {
	return ParseAt(files, namespace, state.MaxFeatureLevel)
}

// ParseAt is [Parse] for a mesh of that feature level. What its older agents would ignore is dropped, with a notice.
func ParseAt(files []File, namespace string, level state.FeatureLevel) (Set, error) {
	return Options{Namespace: namespace}.Parse(files, level)
}

// Options say how an input is read.
type Options struct {
	Namespace string // see [Parse]
	// SkipUnsupported leaves out objects of kinds that drover does not have, with a notice.
	SkipUnsupported bool
}

// Parse is [ParseAt] with options.
func (o Options) Parse(files []File, level state.FeatureLevel) (Set, error) {
	r := reader{level: level, namespace: o.Namespace, skips: o.SkipUnsupported, seen: map[[3]string]Object{}}
	size := 0
	for _, f := range files {
		if size += len(f.Data); size > MaxSize {
			return Set{}, tooLarge(f.Name)
		}
		if err := r.file(f); err != nil {
			return Set{}, errors.Join(append(r.mistakes, err)...)
		}
	}
	if r.unsupported {
		return Set{}, skippable{r.mistakes}
	}
	if len(r.mistakes) > 0 {
		return Set{}, errors.Join(r.mistakes...)
	}
	if r.documents == 0 {
		empty := &yamlfile.Error{File: "manifests", Why: "the input is empty: it has no objects"}
		if len(files) == 1 {
			empty.File = files[0].Name
		}
		return Set{}, empty
	}
	return Set{Objects: r.objects, Notices: summarize(r.notices)}, nil
}

// Pod is Parse for a file that must hold exactly one Pod.
func Pod(file File, namespace string) (Set, error) {
	set, err := Parse([]File{file}, namespace)
	if err != nil {
		return Set{}, err
	}
	found := fmt.Sprintf("%d objects", len(set.Objects))
	if len(set.Objects) == 1 {
		if set.Objects[0].Kind == "Pod" {
			return set, nil
		}
		found = "a " + set.Objects[0].Kind
	}
	return Set{}, &yamlfile.Error{File: file.Name, Why: "expected one Pod, but found " + found + ": use drover apply"}
}

// Mistakes returns the parts of an error of [Parse].
func Mistakes(err error) []*yamlfile.Error {
	parts := []error{err}
	if joined := interface{ Unwrap() []error }(nil); errors.As(err, &joined) {
		parts = joined.Unwrap()
	}
	var all []*yamlfile.Error
	for _, part := range parts {
		if mistake, ok := errors.AsType[*yamlfile.Error](part); ok {
			all = append(all, mistake)
		}
	}
	return all
}

// skippable is the error of an input with a kind that [Options.SkipUnsupported] would leave out.
type skippable struct{ mistakes []error }

func (s skippable) Error() string   { return errors.Join(s.mistakes...).Error() }
func (s skippable) Unwrap() []error { return s.mistakes }

func tooLarge(file string) error {
	return &yamlfile.Error{File: file, Why: "the input is larger than the limit of " + units.Size(MaxSize) + ": apply it in parts"}
}

type reader struct {
	level           state.FeatureLevel
	namespace       string
	skips           bool
	documents, size int
	objects         []Object
	seen            map[[3]string]Object // by kind, namespace and name
	notices         []schema.Notice
	mistakes        []error
	unsupported     bool // a mistake is about a kind that could be skipped
}

// file collects objects and mistakes. It returns an error if reading must stop.
func (r *reader) file(f File) error {
	documents, err := yamlfile.Parse(f.Name, f.Data, MaxSize)
	if err != nil {
		return err
	}
	for _, doc := range documents {
		if r.size += doc.Size(); r.size > MaxSize {
			return tooLarge(f.Name)
		}
		if err := r.document(doc); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) document(doc yamlfile.Document) error {
	kind := doc.Text("kind")
	if inner, ok := doc.At("manifest"); ok && kind == "" { // the output of `drover pod get`
		return r.document(inner)
	}
	items, isList := doc.Items("")
	if strings.HasSuffix(kind, "List") {
		known := []string{"apiVersion", "kind", "metadata", "items"}
		for _, key := range doc.Keys("") {
			if !slices.Contains(known, key) {
				return doc.Errorf(key, "unknown field of a List: %s", yamlfile.Suggest(key, known))
			}
		}
		if items, isList = doc.Items("items"); !isList {
			return doc.Errorf("items", "want a list of objects")
		}
	}
	if !isList {
		return r.object(doc)
	}
	for _, item := range items {
		if err := r.document(item); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) object(doc yamlfile.Document) error {
	if r.documents++; r.documents > MaxObjects {
		return doc.Errorf("", "the input has more than the limit of %d objects: apply it in parts", MaxObjects)
	}
	if doc.Size() > MaxObjectSize*5/4 { // leaves room for what is dropped
		return doc.Errorf("", "the object is larger than the limit of %d KiB", MaxObjectSize>>10)
	}
	result := schema.DecodeAt(doc, r.level)
	v := validator{problems: result.Problems}
	if result.Unsupported != "" && r.skips {
		name := fmt.Sprintf("%.64s %.64s", doc.Text("kind"), doc.Text("metadata.name"))
		v = validator{notices: []schema.Notice{{Name: name, Outcome: "skipped", Why: result.Unsupported}}}
	} else if result.Unsupported != "" {
		r.unsupported = true
	}
	if result.Object != nil {
		r.add(doc, result.Object, &v)
	}
	if kind := doc.Text("kind"); lenient(kind) && len(result.Problems) == 0 && len(v.problems) > 0 {
		why := doc.Errorf(v.problems[0].Field, "%s", v.problems[0].Reason).Error()
		v = validator{notices: []schema.Notice{{Name: "an invalid " + kind, Outcome: "ignored", Why: why}}}
	}
	for _, n := range slices.Concat(result.Notices, v.notices) {
		if !slices.Contains(r.notices, n) {
			r.notices = append(r.notices, n)
		}
	}
	var mistakes []*yamlfile.Error
	for _, p := range v.problems {
		mistakes = append(mistakes, doc.Errorf(p.Field, "%s", p.Reason))
	}
	slices.SortStableFunc(mistakes, func(a, b *yamlfile.Error) int { return a.Line - b.Line })
	for _, m := range mistakes {
		if len(r.mistakes) == maxMistakes {
			return &yamlfile.Error{File: doc.File, Why: "further mistakes are not shown"}
		}
		r.mistakes = append(r.mistakes, m)
	}
	return nil
}

func (r *reader) add(doc yamlfile.Document, object metav1.Object, v *validator) {
	namespace := cmp.Or(object.GetNamespace(), r.namespace, metav1.NamespaceDefault)
	object.SetNamespace(namespace)
	if doc.Text("kind") == string(state.ObjectNamespace) {
		namespace = object.GetName()
		object.SetNamespace("")
	} else if r.namespace != "" && namespace != r.namespace {
		v.failf("metadata.namespace", "%s differs from the requested namespace %s", yamlfile.Quote(namespace), yamlfile.Quote(r.namespace))
	}
	if v.object(object); len(v.problems) > 0 {
		return
	}
	data, err := json.Marshal(object)
	o := Object{Kind: doc.Text("kind"), Namespace: namespace, Name: object.GetName(), JSON: data, File: doc.File, Line: doc.Line("")}
	key := [3]string{o.Kind, o.Namespace, o.Name}
	switch first, twice := r.seen[key]; {
	case err != nil:
		v.failf("", "%v", err)
	case len(data) > MaxObjectSize:
		v.failf("", "the object is larger than the limit of %d KiB", MaxObjectSize>>10)
	case twice && lenient(o.Kind): // the last one counts, as with kubectl
		r.objects[slices.IndexFunc(r.objects, func(x Object) bool { return [3]string{x.Kind, x.Namespace, x.Name} == key })] = o
	case twice:
		v.failf("metadata.name", "the %s %s is defined twice, first at %s:%d", o.Kind, o.Name, first.File, first.Line)
	default:
		r.seen[key] = o
		r.objects = append(r.objects, o)
	}
}

func summarize(notices []schema.Notice) []string {
	var groups []schema.Notice
	for _, n := range notices {
		if i := slices.IndexFunc(groups, func(g schema.Notice) bool { return g.Why == n.Why }); i >= 0 {
			groups[i].Name += ", " + n.Name
		} else {
			groups = append(groups, n)
		}
	}
	var lines []string
	for _, g := range groups {
		lines = append(lines, fmt.Sprintf("%s: %s (%s)", g.Outcome, g.Name, g.Why))
	}
	return lines
}
