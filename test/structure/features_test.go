package structure

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// checkWiring wants only package agent to build features, and no constructor to set a field of a finished component.
func checkWiring(tr tree) (problems []string) {
	for _, src := range tr.sources() {
		if src.test || src.dir != "agent" && folderOf(src.dir) == "" {
			continue
		}
		wires := src.dir == "agent" || src.path == constructorOf(folderOf(src.dir))
		for n := range ast.Preorder(src.File) {
			switch n := n.(type) {
			case *ast.SelectorExpr:
				folder := types.ExprString(n.X)
				if n.Sel.Name == "New" && src.dir != "agent" && slices.Contains(importsOf(src), agentInternal+folder) && slices.Contains(tr.files, constructorOf(folder)) {
					problems = append(problems, fmt.Sprintf("%s: only agent builds feature %s", src.path, folder))
				}
			case *ast.AssignStmt:
				for _, target := range n.Lhs {
					if name := types.ExprString(target); wires && strings.Count(name, ".") > 1 {
						problems = append(problems, fmt.Sprintf("%s: %s is set after its component was built", src.path, name))
					}
				}
			}
		}
	}
	return problems
}

func constructorOf(folder string) string { return agentInternal + folder + "/feature.go" }

var wiringBreaches = []breach{
	{"only agent builds feature pods", map[string]string{
		constructorOf("pods"):  "package pods\n",
		constructorOf("moves"): "package moves\nimport \"" + module + "/agent/internal/pods\"\nvar _ = pods.New()\n",
	}},
	{"f.Live.Log is set after", map[string]string{constructorOf("moves"): "package moves\nfunc New() { f.Live.Log = nil }\n"}},
}
