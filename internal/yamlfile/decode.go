package yamlfile

import (
	"cmp"
	"encoding"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/drover-mesh/drover/internal/units"
)

// Decode stores the document in the struct that target points to, by the fields' yaml tags. It returns the mistakes as Join
// does; an unknown field is one.
//
// The Go type decides how a scalar is read, so a string gets the text as typed, and a number may be quoted. A time.Duration,
// and a number with the tag unit:"size", "rate" or "percent", is read in human units. A single scalar stands for a list of one.
// An empty value leaves its field unchanged, except that it allocates a pointer to a struct.
func (d Document) Decode(target any) error {
	dec := decoder{file: d.File}
	dec.decode(d.root, reflect.ValueOf(target).Elem(), "", "")
	return Join(dec.mistakes)
}

type decoder struct {
	file     string
	mistakes []*Error
}

func (d *decoder) failf(v *value, path, format string, args ...any) {
	d.mistakes = append(d.mistakes, &Error{File: d.file, Line: v.line, Column: v.column, Path: path, Why: fmt.Sprintf(format, args...)})
}

func (d *decoder) decode(v *value, out reflect.Value, path, unit string) {
	if out.Kind() == reflect.Pointer && (v.kind != null || out.Type().Elem().Kind() == reflect.Struct) {
		if out.IsNil() {
			out.Set(reflect.New(out.Type().Elem()))
		}
		out = out.Elem()
	}
	if v.kind == null || len(d.mistakes) > maxErrors {
		return
	}
	custom, isCustom := out.Addr().Interface().(encoding.TextUnmarshaler)
	switch {
	case !isCustom && out.Kind() == reflect.Slice:
		d.list(v, out, path, unit)
	case !isCustom && (out.Kind() == reflect.Struct || out.Kind() == reflect.Map):
		d.mapping(v, out, path)
	case v.kind == list || v.kind == mapping:
		d.failf(v, path, "want a single value, not %s", v.describe())
	case isCustom:
		if err := custom.UnmarshalText([]byte(v.text)); err != nil {
			d.failf(v, path, "%s", shorten(err.Error()))
		}
	default:
		if err := setScalar(v, out, unit); err != nil {
			d.failf(v, path, "%v, not %s", err, v.describe())
		}
	}
}

func (d *decoder) list(v *value, out reflect.Value, path, unit string) {
	items := v.items
	if v.kind == mapping {
		d.failf(v, path, `want a list, not a map: begin each item with "- "`)
		return
	}
	if v.kind != list {
		items = []*value{v}
	}
	out.Set(reflect.MakeSlice(out.Type(), len(items), len(items)))
	for i, item := range items {
		itemPath := fmt.Sprintf("%s[%d]", path, i)
		if item.kind == null {
			d.failf(item, itemPath, "the item is empty: remove it, or quote it if it is text")
			return
		}
		d.decode(item, out.Index(i), itemPath, unit)
	}
}

func (d *decoder) mapping(v *value, out reflect.Value, path string) {
	if v.kind != mapping {
		d.failf(v, path, `want a map of "key: value", not %s`, v.describe())
		return
	}
	if out.Kind() == reflect.Map {
		out.Set(reflect.MakeMap(out.Type()))
		for _, item := range v.items {
			element := reflect.New(out.Type().Elem()).Elem()
			d.decode(item, element, path+"["+item.key+"]", "")
			out.SetMapIndex(reflect.ValueOf(item.key).Convert(out.Type().Key()), element)
		}
		return
	}
	var names []string
	var fields []reflect.StructField
	for _, field := range reflect.VisibleFields(out.Type()) {
		if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name != "" && name != "-" {
			names, fields = append(names, name), append(fields, field)
		}
	}
	for _, item := range v.items {
		if i := slices.Index(names, item.key); i >= 0 {
			d.decode(item, out.FieldByIndex(fields[i].Index), strings.TrimPrefix(path+"."+item.key, "."), fields[i].Tag.Get("unit"))
		} else if len(d.mistakes) <= maxErrors {
			d.failf(item, path, "unknown field %s: %s", Quote(item.key), Suggest(item.key, names))
		}
	}
}

func setScalar(v *value, out reflect.Value, unit string) error {
	literal := cmp.Or(v.literal, strings.TrimSpace(v.text))
	switch {
	case out.Kind() == reflect.String:
		out.SetString(v.text)
	case out.Kind() == reflect.Bool:
		if literal != "true" && literal != "false" {
			return errors.New("want true or false")
		}
		out.SetBool(literal == "true")
	case out.CanFloat():
		if unit == "percent" {
			literal = strings.TrimSpace(strings.TrimSuffix(literal, "%"))
		}
		f, err := strconv.ParseFloat(literal, out.Type().Bits())
		if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
			return errors.New("want a number such as 2.5")
		}
		out.SetFloat(f)
	default:
		return setInteger(literal, out, unit)
	}
	return nil
}

func setInteger(literal string, out reflect.Value, unit string) error {
	n, err := parseInteger(literal, out.Type(), unit)
	switch {
	case err != nil:
		return err
	case out.CanInt() && !out.OverflowInt(n):
		out.SetInt(n)
	case out.CanUint() && n >= 0 && !out.OverflowUint(uint64(n)):
		out.SetUint(uint64(n))
	default:
		return fmt.Errorf("want a number in the range of %s", out.Kind())
	}
	return nil
}

func parseInteger(literal string, t reflect.Type, unit string) (int64, error) {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		d, err := units.ParseDuration(literal)
		return int64(d), err
	case unit == "size":
		return units.ParseSize(literal)
	case unit == "rate":
		if n, err := units.ParseRate(literal); err == nil {
			return n, nil
		}
		return 0, errors.New("want a rate such as 20mbit or 1Gbps")
	}
	if n, err := strconv.ParseInt(literal, 10, 64); err == nil {
		return n, nil
	}
	return 0, errors.New("want a whole number")
}
