package main

import (
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// configLines lists the fields of the agent's configuration file.
func (t *tree) configLines() []string {
	for _, p := range t.packages {
		if config := p.Types.Scope().Lookup("Config"); p.PkgPath == t.module+"/configs" && config != nil {
			return fields("yaml", "", config.Type(), nil)
		}
	}
	return nil
}

// fields lists the values in the encoding of a type, as lines such as ".pods[].name string". tag is the struct tag that
// names the fields; outer holds the types that are being listed, to end a recursion.
func fields(tag, path string, t types.Type, outer []types.Type) []string {
	leaf := func(kind string) []string { return []string{path + " " + kind} }
	switch name := types.TypeString(types.Unalias(t), nil); {
	case slices.Contains(outer, t):
		return leaf("recursive")
	case name == "time.Time":
		return leaf("time")
	case hasMethod(t, "MarshalJSON"):
		return leaf("any")
	case hasMethod(t, "MarshalText"), hasMethod(t, "UnmarshalText"):
		return leaf("string")
	}
	outer = append(slices.Clip(outer), t)
	switch u := t.Underlying().(type) {
	case *types.Basic:
		return leaf(basicKind(u))
	case *types.Pointer:
		return fields(tag, path, u.Elem(), outer)
	case *types.Map:
		return fields(tag, path+".*", u.Elem(), outer)
	case *types.Array:
		return fields(tag, path+"[]", u.Elem(), outer)
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			return leaf("base64")
		}
		return fields(tag, path+"[]", u.Elem(), outer)
	case *types.Struct:
		return structFields(tag, path, u, outer)
	}
	return leaf("any")
}

func structFields(tag, path string, s *types.Struct, outer []types.Type) []string {
	var lines []string
	if tag == "yaml" && path != "" {
		lines = append(lines, path+" object") // in an input file, an object without fields has a meaning too
	}
	for i := range s.NumFields() {
		f := s.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get(tag), ",")
		switch {
		case f.Embedded() && name == "":
			lines = append(lines, fields(tag, path, f.Type(), outer)...)
			continue
		case !f.Exported() || name == "-":
			continue
		case name == "":
			name = f.Name()
		}
		t := f.Type()
		if slices.Contains(strings.Split(options, ","), "string") {
			t = types.Typ[types.String]
		}
		for _, line := range fields(tag, path+"."+name, t, outer) {
			if strings.Contains(options, "omit") {
				line = strings.TrimSuffix(line, optional) + optional
			}
			lines = append(lines, line)
		}
	}
	return lines
}

func basicKind(b *types.Basic) string {
	switch info := b.Info(); {
	case info&types.IsBoolean != 0:
		return "boolean"
	case info&types.IsInteger != 0:
		return "integer"
	case info&types.IsFloat != 0:
		return "number"
	}
	return "string"
}

// hasMethod is false for a pointer, so that the type it points to decides.
func hasMethod(t types.Type, name string) bool {
	return types.NewMethodSet(types.NewPointer(t)).Lookup(nil, name) != nil
}
