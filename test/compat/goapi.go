package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/txtar"
)

// public returns the packages that another module can import.
func (t *tree) public() []*types.Package {
	var all []*types.Package
	for _, p := range t.packages {
		if p.Name != "main" && !slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			all = append(all, p.Types)
		}
	}
	slices.SortFunc(all, func(a, b *types.Package) int { return strings.Compare(a.Path(), b.Path()) })
	return all
}

// declarations returns the exported API as Go source, one file per package. Unlike the compiler's export data, source
// is readable in a review and does not depend on the version of Go.
func (t *tree) declarations() []byte {
	var archive txtar.Archive
	for _, p := range t.public() {
		if len(slices.DeleteFunc(p.Scope().Names(), func(name string) bool { return !token.IsExported(name) })) > 0 {
			archive.Files = append(archive.Files, txtar.File{Name: p.Path(), Data: declare(p)})
		}
	}
	return txtar.Format(&archive)
}

// incompatibleWith returns apidiff's incompatible changes between the declarations of a release and the tree.
func (t *tree) incompatibleWith(declarations []byte) ([]string, error) {
	released := &importer{sources: map[string][]byte{}, checked: map[string]*types.Package{}, current: map[string]*types.Package{}}
	for p := range packages.Postorder(t.packages) {
		released.current[p.PkgPath] = p.Types
	}
	files := txtar.Parse(declarations).Files
	if len(files) == 0 {
		return nil, errors.New(goFile + " declares no package")
	}
	for _, f := range files {
		released.sources[f.Name] = f.Data
	}
	var problems []string
	for _, f := range files {
		old, err := released.Import(f.Name)
		if err != nil {
			return nil, err
		}
		name := strings.TrimPrefix(f.Name, t.module+"/")
		current := released.current[f.Name]
		if current == nil {
			problems = append(problems, fmt.Sprintf("%s: %s: package removed", goFile, name))
			continue
		}
		for _, change := range apidiff.Changes(old, current).Changes {
			// That constant is defined as the newest level.
			if !change.Compatible && !strings.HasPrefix(change.Message, "MaxFeatureLevel: value changed") {
				problems = append(problems, fmt.Sprintf("%s: %s: %s", goFile, name, change.Message))
			}
		}
	}
	return problems, nil
}

// importer type-checks the packages of a release. It takes their dependencies from the current tree.
type importer struct {
	sources map[string][]byte
	checked map[string]*types.Package
	current map[string]*types.Package
}

func (im *importer) Import(path string) (*types.Package, error) {
	if p := im.checked[path]; p != nil {
		return p, nil
	}
	source, ok := im.sources[path]
	if !ok {
		if p := im.current[path]; p != nil {
			return p, nil
		}
		return nil, errors.New("the released API uses its types, but the tree no longer imports it")
	}
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	p, err := (&types.Config{Importer: im, IgnoreFuncBodies: true}).Check(path, fset, []*ast.File{file}, nil)
	if err != nil {
		return nil, err
	}
	im.checked[path] = p
	return p, nil
}
