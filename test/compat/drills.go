package main

import (
	"go/ast"
	"go/constant"
	"go/types"
	"path/filepath"
	"strings"

	"golang.org/x/tools/go/ast/inspector"
	"golang.org/x/tools/go/packages"
)

// drillLines lists the built-in scenarios, the fields of a scenario file, and the words that are valid in them.
func (t *tree) drillLines() (lines []string) {
	for _, p := range t.product() {
		scope := p.Types.Scope()
		if p.Name != "scenario" || scope.Lookup("Scenario") == nil {
			continue
		}
		lines = append(fields("yaml", "", scope.Lookup("Scenario").Type(), nil), choiceLines(p)...)
		for _, file := range p.EmbedFiles {
			lines = append(lines, "scenario "+strings.TrimSuffix(filepath.Base(file), ".yaml"))
		}
		// Node selectors are in no list of choices, since any other word is a node's name.
		for _, name := range scope.Names() {
			if c, ok := scope.Lookup(name).(*types.Const); ok && c.Exported() && c.Val().Kind() == constant.String {
				lines = append(lines, "word "+constant.StringVal(c.Val()))
			}
		}
	}
	return lines
}

// choiceLines lists what the validator passes to oneOf(path, noun, word, valid...), as lines such as "point source.freeze".
func choiceLines(p *packages.Package) (lines []string) {
	code := inspector.New(p.Syntax)
	definitions := map[types.Object]ast.Node{}
	for f := range inspector.All[*ast.FuncDecl](code) {
		definitions[p.TypesInfo.Defs[f.Name]] = f
	}
	for a := range inspector.All[*ast.AssignStmt](code) {
		if name, ok := a.Lhs[0].(*ast.Ident); ok && p.TypesInfo.Defs[name] != nil {
			definitions[p.TypesInfo.Defs[name]] = a.Rhs[0]
		}
	}
	// list follows variables and functions to the constants in them. A map gives each choice its parameters.
	var list func(noun string, from ast.Node, seen map[ast.Node]bool)
	list = func(noun string, from ast.Node, seen map[ast.Node]bool) {
		if from == nil || seen[from] {
			return
		}
		seen[from] = true
		ast.Inspect(from, func(n ast.Node) bool {
			e, _ := n.(ast.Expr)
			if word, ok := stringValue(p.TypesInfo, e); ok {
				lines = append(lines, noun+" "+word)
				return false
			}
			switch n := n.(type) {
			case *ast.Ident:
				list(noun, definitions[p.TypesInfo.Uses[n]], seen)
			case *ast.KeyValueExpr:
				word, _ := stringValue(p.TypesInfo, n.Key)
				lines = append(lines, noun+" "+word)
				list(noun+" "+word+" takes", n.Value, seen)
				return false
			}
			return true
		})
	}
	for call := range inspector.All[*ast.CallExpr](code) {
		if strings.HasSuffix(types.ExprString(call.Fun), "oneOf") && len(call.Args) > 3 {
			noun, _ := stringValue(p.TypesInfo, call.Args[1])
			for _, valid := range call.Args[3:] {
				list(noun, valid, map[ast.Node]bool{})
			}
		}
	}
	return lines
}
