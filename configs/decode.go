package configs

import (
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/internal/yamlfile"
)

// maxProblems limits the length of an error.
const maxProblems = 50

// document is the state of decoding a configuration: each field's position, and the problems found so far.
type document struct {
	places   map[string]yamlfile.Position // by path, such as overlay.vni and join[0]
	problems []Problem
}

// read decodes data into c. Fields that data does not mention keep their values.
func read(data []byte, c *Config) *document {
	d := &document{places: make(map[string]yamlfile.Position)}
	documents, err := parse(data)
	switch e, _ := errors.AsType[*yamlfile.Error](err); {
	case e != nil:
		d.report(yamlfile.Position{Line: e.Line, Column: e.Column}, "", e.Why, "")
	case len(documents) > 1:
		d.report(documents[1].Tree().At, "", "a second document", "one YAML document")
	case len(documents) == 1:
		d.decode("", documents[0].Tree(), reflect.ValueOf(c).Elem(), "")
	}
	return d
}

var indentation = regexp.MustCompile(`(?m)^[-\t ]+`)

// parse also accepts what earlier releases did, so that an agent still starts after an upgrade: comments that are not UTF-8, and
// tabs in the indentation.
func parse(data []byte) ([]yamlfile.Document, error) {
	documents, err := yamlfile.Parse("", data, maxFile)
	if err == nil || len(data) > maxFile {
		return documents, err
	}
	tidy := indentation.ReplaceAllStringFunc(string([]rune(string(data))), strings.NewReplacer("\t", " ").Replace)
	if documents, again := yamlfile.Parse("", []byte(tidy), maxFile); again == nil {
		return documents, nil
	}
	return nil, err
}

func (d *document) report(at yamlfile.Position, field, why, valid string) {
	if len(d.problems) < maxProblems {
		d.problems = append(d.problems, Problem{Line: at.Line, Column: at.Column, Field: field, Why: why, Valid: valid})
	}
}

// decode stores the value of node in v. want describes the valid values.
func (d *document) decode(path string, node yamlfile.Node, v reflect.Value, want string) {
	d.places[path] = node.At
	_, isText := v.Addr().Interface().(encoding.TextUnmarshaler)
	switch {
	case node.Null && !strings.HasSuffix(path, "]"): // an empty value, as in "join:", keeps the default
	case v.Kind() == reflect.Struct && !isText:
		d.decodeStruct(path, node, v)
	case v.Kind() == reflect.Slice && node.List:
		v.Set(reflect.MakeSlice(v.Type(), len(node.Items), len(node.Items)))
		for i, item := range node.Items {
			d.decode(fmt.Sprintf("%s[%d]", path, i), item, v.Index(i), want)
		}
	case v.Kind() == reflect.Map && node.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for _, item := range node.Items {
			value := reflect.New(v.Type().Elem()).Elem()
			d.decode(path+"["+item.Key+"]", item, value, want)
			v.SetMapIndex(reflect.ValueOf(item.Key), value)
		}
	case node.Null || node.List || node.Map || !setScalar(node, v):
		d.report(node.At, path, path+": "+found(node)+unquoteAdvice(node, v), want)
	}
}

// unquoteAdvice names the fix for a number or boolean that is invalid only because it is in quotes.
func unquoteAdvice(node yamlfile.Node, v reflect.Value) string {
	bare := yamlfile.Node{Text: node.Text, Literal: node.Text}
	if node.Literal == "" && node.Text != "" && !node.Null && setScalar(bare, reflect.New(v.Type()).Elem()) {
		return ": remove the quotes"
	}
	return ""
}

// setScalar reports whether the node is valid for v. A string gets the text as typed, so a site may be called no.
func setScalar(node yamlfile.Node, v reflect.Value) bool {
	switch text, isText := v.Addr().Interface().(encoding.TextUnmarshaler); {
	case isText:
		return node.Literal == "" && text.UnmarshalText([]byte(node.Text)) == nil
	case v.Kind() == reflect.String:
		v.SetString(node.Text)
		return true
	case v.Kind() == reflect.Bool:
		v.SetBool(node.Literal == "true")
		return isBoolean(node)
	case v.CanUint():
		n, err := strconv.ParseUint(node.Literal, 10, v.Type().Bits())
		if err == nil {
			v.SetUint(n)
		}
		return err == nil
	}
	return false
}

func isBoolean(node yamlfile.Node) bool { return node.Literal == "true" || node.Literal == "false" }

func (d *document) decodeStruct(path string, node yamlfile.Node, v reflect.Value) {
	if !node.Map {
		d.report(node.At, path, cmp.Or(path, "the file")+": "+found(node), "fields and their values: "+strings.Join(fieldNames(v.Type()), ", "))
		return
	}
	for _, item := range node.Items {
		if i := fieldIndex(v.Type(), item.Key); i >= 0 {
			d.decode(join(path, item.Key), item, v.Field(i), v.Type().Field(i).Tag.Get("want"))
		} else {
			d.unknown(item, path, fieldNames(v.Type()))
		}
	}
}

func (d *document) unknown(node yamlfile.Node, path string, valid []string) {
	why := "unknown field " + yamlfile.Quote(node.Key)
	if path != "" {
		why += " in " + path
	}
	if meant := yamlfile.Nearest(node.Key, valid); meant != "" {
		why += fmt.Sprintf("; did you mean %q?", meant)
	}
	d.report(node.KeyAt, join(path, node.Key), why, strings.Join(valid, ", "))
}

// found describes an invalid node for an error message.
func found(node yamlfile.Node) string {
	switch {
	case node.Null:
		return "null is not valid here"
	case node.Map:
		return "fields are not valid here"
	case node.List:
		return "a list is not valid here"
	case node.Literal != "" && !isBoolean(node):
		return "the number " + node.Text + " is not valid"
	}
	return yamlfile.Quote(node.Text) + " is not valid"
}

func fieldNames(t reflect.Type) []string {
	var names []string
	for i := range t.NumField() {
		if f := t.Field(i); f.Tag.Get("hidden") == "" {
			names = append(names, f.Tag.Get("yaml"))
		}
	}
	return names
}

func fieldIndex(t reflect.Type, name string) int {
	for i := range t.NumField() {
		if t.Field(i).Tag.Get("yaml") == name {
			return i
		}
	}
	return -1
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}
