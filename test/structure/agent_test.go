package structure

import (
	"fmt"
	"go/ast"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

const agentInternal = "agent/internal/"

// importsOf returns the packages of this module that a file imports, as directories.
func importsOf(src source) (dirs []string) {
	for _, spec := range src.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		if dir, ok := strings.CutPrefix(importPath, module+"/"); ok {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func importing(dir, other string) map[string]string {
	return map[string]string{dir + "/x.go": "package x\n\nimport _ \"" + module + "/" + other + "\"\n"}
}

// checkEmbeddedComponents finds structs that embed a pointer to a type of another agent package. The struct would gain all of
// that component's methods, and nobody could see which of them it needs. The exception is control.Backend, whose only job is
// to join the API's handlers.
func checkEmbeddedComponents(tr tree) (problems []string) {
	for _, src := range tr.sources() {
		if src.test || src.dir != "agent" && !strings.HasPrefix(src.dir, agentInternal) || src.path == agentInternal+"server/control/backend.go" {
			continue
		}
		ast.Inspect(src.File, func(n ast.Node) bool {
			s, ok := n.(*ast.StructType)
			if !ok {
				return true
			}
			for _, field := range s.Fields.List {
				if pkg := packageOfPointer(field.Type); len(field.Names) == 0 && slices.ContainsFunc(importsOf(src), func(dir string) bool {
					return strings.HasPrefix(dir, agentInternal) && path.Base(dir) == pkg
				}) {
					problems = append(problems, fmt.Sprintf("%s: a struct embeds a component of %s; give the field a name", src.path, pkg))
				}
			}
			return true
		})
	}
	return problems
}

// packageOfPointer returns "p" for the type *p.T, and otherwise "".
func packageOfPointer(t ast.Expr) string {
	if star, ok := t.(*ast.StarExpr); ok {
		if selector, ok := star.X.(*ast.SelectorExpr); ok {
			if pkg, ok := selector.X.(*ast.Ident); ok {
				return pkg.Name
			}
		}
	}
	return ""
}

var embeddingBreaches = []breach{
	{"embeds a component of node", map[string]string{
		"agent/internal/pipeline/source/x.go": "package source\n\nimport \"" + module + "/agent/internal/node\"\n\ntype x struct{ *node.Node }\n",
	}},
}

// publicPackages are those that other modules can import, besides agent/api. Their exported names must be kept for ever.
var publicPackages = []string{
	"agent", "agent/bpf", "agent/bpf/vmflags", "agent/bpf/writes", "agent/checkpoint", "agent/criu",
	"agent/doctor", "agent/drill", "agent/fence", "agent/gossip", "agent/migrate", "agent/migrate/converge",
	"agent/migrate/decide", "agent/pager", "agent/pager/batch", "agent/pager/fill", "agent/pager/memory", "agent/pager/send",
	"agent/pager/store", "agent/pager/sysv", "agent/pod", "agent/preflight", "agent/route", "agent/tunnel",
	"agent/tunnel/offload", "configs", "durable", "state", "state/quorum", "transport",
	"transport/lasting", "transport/wire", "volumes", "volumes/oci", "volumes/registry",
}

func checkPublicPackages(tr tree) []string {
	problems := map[string]bool{}
	for _, src := range tr.sources() {
		parts := strings.Split(src.dir, "/")
		exempt := parts[0] == "test" || src.Name.Name == "main" || slices.Contains(parts, "internal") || strings.HasPrefix(src.dir+"/", "agent/api/")
		if !exempt && !src.test && !slices.Contains(publicPackages, src.dir) {
			problems[src.dir+": a new public package; put it under internal"] = true
		}
	}
	return slices.Sorted(maps.Keys(problems))
}

var publicBreaches = []breach{{"agent/novel: a new public package", map[string]string{"agent/novel/x.go": "package novel\n"}}}
