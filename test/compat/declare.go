package main

import (
	"bytes"
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// identifiers finds the names in a declaration that no package qualifies.
var identifiers = regexp.MustCompile(`[.\pL\pN_]+`)

// declarer prints declarations of one package.
type declarer struct {
	pkg     *types.Package
	imports map[string]string // path by local name
}

// declare returns a Go file with the exported declarations of p, and the unexported types that they mention.
func declare(p *types.Package) []byte {
	d := &declarer{p, map[string]string{}}
	printed := map[string]string{}
	queue := slices.DeleteFunc(p.Scope().Names(), func(name string) bool { return !token.IsExported(name) })
	for ; len(queue) > 0; queue = queue[1:] {
		if printed[queue[0]] != "" {
			continue
		}
		printed[queue[0]] = d.object(p.Scope().Lookup(queue[0]))
		for _, name := range identifiers.FindAllString(printed[queue[0]], -1) {
			if _, ok := p.Scope().Lookup(name).(*types.TypeName); ok {
				queue = append(queue, name)
			}
		}
	}
	var file bytes.Buffer
	fmt.Fprintf(&file, "package %s\n", p.Name())
	for _, name := range slices.Sorted(maps.Keys(d.imports)) {
		fmt.Fprintf(&file, "import %s %q\n", name, d.imports[name])
	}
	for _, name := range slices.Sorted(maps.Keys(printed)) {
		file.WriteString(printed[name])
	}
	return file.Bytes()
}

// qualify returns the local name of a package, and imports it.
func (d *declarer) qualify(p *types.Package) string {
	if p == d.pkg {
		return ""
	}
	name := p.Name()
	for d.imports[name] != "" && d.imports[name] != p.Path() || d.pkg.Scope().Lookup(name) != nil {
		name += "_"
	}
	d.imports[name] = p.Path()
	return name
}

func (d *declarer) typ(t types.Type) string { return types.TypeString(t, d.qualify) }

func (d *declarer) object(obj types.Object) string {
	switch obj := obj.(type) {
	case *types.Const:
		return d.constant(obj)
	case *types.Func:
		return d.function("", obj)
	case *types.TypeName:
		if named, ok := obj.Type().(*types.Named); ok && !obj.IsAlias() {
			return d.named(named)
		}
		return fmt.Sprintf("type %s = %s\n", obj.Name(), d.typ(types.Unalias(obj.Type())))
	}
	return fmt.Sprintf("var %s %s\n", obj.Name(), d.typ(obj.Type()))
}

func (d *declarer) constant(c *types.Const) string {
	value := c.Val().ExactString()
	if c.Val().Kind() == constant.Float {
		value = fmt.Sprintf("%s.0 / %s", constant.Num(c.Val()).ExactString(), constant.Denom(c.Val()).ExactString())
	}
	basic, ok := c.Type().(*types.Basic)
	switch {
	case !ok || basic.Info()&types.IsUntyped == 0:
		return fmt.Sprintf("const %s %s = %s\n", c.Name(), d.typ(c.Type()), value)
	case basic.Kind() == types.UntypedRune:
		value = `'\x00' + ` + value
	}
	return fmt.Sprintf("const %s = %s\n", c.Name(), value)
}

func (d *declarer) function(receiver string, f *types.Func) string {
	body := ""
	if f.Signature().TypeParams().Len() > 0 {
		body = " {}" // the type checker requires one
	}
	return fmt.Sprintf("func %s%s%s%s\n", receiver, f.Name(), strings.TrimPrefix(d.typ(f.Type()), "func"), body)
}

func (d *declarer) named(t *types.Named) string {
	text := fmt.Sprintf("type %s %s\n", d.typ(t), d.underlying(t))
	for m := range t.Methods() {
		if m.Exported() || d.inInterface(m.Name()) {
			text += d.function("("+d.typ(m.Signature().Recv().Type())+") ", m)
		}
	}
	return text
}

// inInterface reports whether an exported interface has a method of that name. Types need it to implement the interface.
func (d *declarer) inInterface(method string) bool {
	return slices.ContainsFunc(d.pkg.Scope().Names(), func(name string) bool {
		t := d.pkg.Scope().Lookup(name).Type()
		found, _, _ := types.LookupFieldOrMethod(t, false, d.pkg, method)
		return token.IsExported(name) && types.IsInterface(t) && found != nil
	})
}

// underlying leaves out the private fields of a struct, but keeps whether the struct is comparable.
func (d *declarer) underlying(t *types.Named) string {
	s, ok := t.Underlying().(*types.Struct)
	if !ok {
		return d.typ(t.Underlying())
	}
	text, canCompare := "struct {\n", true
	for f := range s.Fields() {
		switch {
		case f.Embedded():
			text += fmt.Sprintf("\t%s\n", d.typ(f.Type()))
		case f.Exported():
			text += fmt.Sprintf("\t%s %s\n", f.Name(), d.typ(f.Type()))
		default:
			canCompare = canCompare && types.Comparable(f.Type())
		}
	}
	if !canCompare {
		text += "\t_ func() // not comparable\n"
	}
	return text + "}"
}
