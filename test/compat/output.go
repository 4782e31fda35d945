package main

import (
	"go/ast"
	"go/constant"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/ast/inspector"
	"golang.org/x/tools/go/types/typeutil"
)

// source is the code of one program under cmd/. Many commands need root, a mesh or minutes to run, so their JSON output is derived
// from the types of the values that they print.
type source struct {
	prefix    string // of the import paths
	info      types.Info
	root      inspector.Cursor
	functions map[types.Object]ast.Node
	variables map[types.Object]ast.Expr // initial values
}

// outputLines lists the JSON fields that each command prints, as lines such as "drover pod ls: .pods[].name string".
// What is printed outside the commands, the error object, is listed under the program's name.
func (t *tree) outputLines(b binary, commands []command) []string {
	s := t.commandSource(filepath.Base(string(b)))
	var lines []string
	claimed := map[ast.Expr]bool{}
	list := func(path string, value ast.Expr) {
		for _, line := range s.fields("", value) {
			lines = append(lines, path+": "+line)
		}
	}
	for _, c := range commands {
		if strings.HasPrefix(c.summary, "Same as ") {
			continue // a shortcut: its summary is next to the code of other commands
		}
		for _, value := range s.printedBy(c) {
			claimed[value] = true
			for _, path := range c.spellings() {
				list(path, value)
			}
		}
	}
	for file := range s.root.Children() {
		for _, value := range s.printedIn(file.Node(), map[ast.Node]bool{}) {
			// A command may also print the error object itself, as drover diff does.
			isError := slices.ContainsFunc(s.fields("", value), func(line string) bool { return strings.HasPrefix(line, ".error.") })
			if isError || !claimed[value] {
				list(b.name(), value)
			}
		}
	}
	return lines
}

func (t *tree) commandSource(program string) *source {
	s := &source{
		prefix: t.module + "/cmd/", functions: map[types.Object]ast.Node{}, variables: map[types.Object]ast.Expr{},
		info: types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}},
	}
	var files []*ast.File
	for _, p := range t.packages {
		if p.PkgPath == s.prefix+program || strings.HasPrefix(p.PkgPath, s.prefix) && p.Name != "main" {
			files = append(files, p.Syntax...)
			maps.Copy(s.info.Types, p.TypesInfo.Types)
			maps.Copy(s.info.Defs, p.TypesInfo.Defs)
			maps.Copy(s.info.Uses, p.TypesInfo.Uses)
		}
	}
	s.root = inspector.New(files).Root()
	for c := range s.root.Preorder((*ast.FuncDecl)(nil), (*ast.AssignStmt)(nil)) {
		switch n := c.Node().(type) {
		case *ast.FuncDecl:
			s.functions[s.info.Defs[n.Name]] = n
		case *ast.AssignStmt:
			if name, ok := n.Lhs[0].(*ast.Ident); ok && s.info.Defs[name] != nil {
				s.variables[s.info.Defs[name]] = n.Rhs[0]
			}
		}
	}
	return s
}

// printedBy returns the values that a command prints. It finds the command's code by the summary in its help, so the
// code may move and change its names: from that string it goes outwards until it reaches code that prints.
func (s *source) printedBy(c command) []ast.Expr {
	var values []ast.Expr
	for literal := range s.root.Preorder((*ast.BasicLit)(nil), (*ast.BinaryExpr)(nil), (*ast.Ident)(nil)) {
		if text, ok := stringValue(&s.info, literal.Node().(ast.Expr)); !ok || text == "" || text != c.summary {
			continue
		}
		for around := range literal.Enclosing((*ast.CompositeLit)(nil), (*ast.CallExpr)(nil), (*ast.FuncDecl)(nil)) {
			runs := hasRunE(around.Node())
			if len(c.children) > 0 && !runs {
				break // it only groups other commands
			}
			found := s.printedIn(around.Node(), map[ast.Node]bool{})
			values = append(values, found...)
			if runs || len(found) > 0 {
				break
			}
		}
	}
	return values
}

// hasRunE reports whether n is a complete cobra.Command.
func hasRunE(n ast.Node) bool {
	literal, ok := n.(*ast.CompositeLit)
	return ok && slices.ContainsFunc(literal.Elts, func(e ast.Expr) bool {
		pair, ok := e.(*ast.KeyValueExpr)
		return ok && types.ExprString(pair.Key) == "RunE"
	})
}

// printedIn returns the values that are printed in n, and in the functions that it mentions.
func (s *source) printedIn(n ast.Node, seen map[ast.Node]bool) []ast.Expr {
	if n == nil || seen[n] {
		return nil
	}
	seen[n] = true
	var values []ast.Expr
	for inner := range ast.Preorder(n) {
		switch inner := inner.(type) {
		case *ast.CallExpr:
			values = append(values, s.printedArguments(inner)...)
		case *ast.Ident:
			if f, ok := s.info.Uses[inner].(*types.Func); ok {
				values = append(values, s.printedIn(s.functions[f.Origin()], seen)...)
			}
		}
	}
	return values
}

// printedArguments returns the concrete values that a call passes as "any" to a JSON encoder or to a function under
// cmd/. Only the functions that print take such a parameter there.
func (s *source) printedArguments(call *ast.CallExpr) []ast.Expr {
	f, ok := typeutil.Callee(&s.info, call).(*types.Func)
	if !ok || f.Pkg() == nil || !strings.HasPrefix(f.Pkg().Path(), s.prefix) && f.FullName() != "(*encoding/json.Encoder).Encode" {
		return nil
	}
	var values []ast.Expr
	for i, arg := range call.Args[:min(len(call.Args), f.Signature().Params().Len())] {
		param, ok := f.Signature().Params().At(i).Type().Underlying().(*types.Interface)
		if ok && param.Empty() && !types.IsInterface(s.info.TypeOf(arg)) {
			values = append(values, arg)
		}
	}
	return values
}

// fields lists the JSON fields of a value. Those of a map literal are its keys.
func (s *source) fields(path string, value ast.Expr) []string {
	t := s.info.TypeOf(value)
	if name, ok := value.(*ast.Ident); ok && s.variables[s.info.Uses[name]] != nil {
		value = s.variables[s.info.Uses[name]]
	}
	literal, isLiteral := value.(*ast.CompositeLit)
	if _, isMap := t.Underlying().(*types.Map); !isMap || !isLiteral || len(literal.Elts) == 0 {
		return fields("json", path, t, nil)
	}
	var lines []string
	for _, e := range literal.Elts {
		pair := e.(*ast.KeyValueExpr)
		key, _ := stringValue(&s.info, pair.Key)
		lines = append(lines, s.fields(path+"."+key, pair.Value)...)
	}
	return lines
}

// stringValue returns the value of a string constant.
func stringValue(info *types.Info, e ast.Expr) (string, bool) {
	if v := info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v), true
	}
	return "", false
}
