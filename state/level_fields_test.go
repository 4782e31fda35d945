package state

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestNewCommandsAndFieldsAreGated fails for a command or field that the first release doesn't know and that could enter the log of
// a mesh at level 0. testdata/level0.fields lists what that release knows: never add to it.
func TestNewCommandsAndFieldsAreGated(t *testing.T) {
	text, err := os.ReadFile("testdata/level0.fields")
	require.NoError(t, err)
	released := strings.Fields(string(text))
	v := small(t).View()
	for _, example := range everyCommand() {
		kind, command := string(example.Kind()), reflect.New(reflect.TypeOf(example)).Elem()
		passes := func() bool { return v.Gate(command.Interface().(Command)).OK }
		if !slices.Contains(released, kind) {
			assert.False(t, passes() || v.Gate(example).OK, "the new command %s needs a requires method", kind)
			continue
		}
		eachField(kind, command, func(path string, field reflect.StructField) {
			if slices.Contains(released, path) {
				return
			}
			assert.False(t, passes(), "the requires method of %s must ask for a level when %s is set", kind, path)
			if !slices.Contains(released, path[:strings.LastIndexByte(path, '.')]) { // it is left out with the new field that holds it
				return
			}
			assert.Regexp(t, ",omit(empty|zero)", field.Tag.Get("json"), "%s must be left out when it is not set", path)
		})
	}
}

// eachField sets each JSON field below v in turn to a non-zero value, and calls visit while it is set.
func eachField(path string, v reflect.Value, visit func(path string, field reflect.StructField)) {
	if _, leaf := v.Interface().(json.Marshaler); leaf {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		eachField(path, v.Elem(), visit)
	case reflect.Slice:
		setNonZero(v)
		eachField(path, v.Index(0), visit)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !field.IsExported() {
				continue
			}
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			setNonZero(value)
			visit(path+"."+name, field)
			value.SetZero()
			if value.Kind() == reflect.Pointer {
				value.Set(reflect.New(field.Type.Elem()))
			}
			eachField(path+"."+name, value, visit)
			value.SetZero()
		}
	}
}

func setNonZero(v reflect.Value) {
	for _, text := range []string{`1`, `true`, `"x"`, `"10.0.0.1"`, `"10.0.0.1:1"`, `"10.0.0.0/8"`, `"2001-01-01T00:00:00Z"`, `[null]`, `{"x":null}`} {
		if json.Unmarshal([]byte(text), v.Addr().Interface()) == nil && !v.IsZero() {
			return
		}
		v.SetZero()
	}
	if v.Kind() != reflect.Struct {
		panic(fmt.Sprintf("setNonZero has no value of type %s", v.Type()))
	}
	setNonZero(v.Field(0))
}
