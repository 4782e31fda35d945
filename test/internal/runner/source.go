package main

import (
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/drover-mesh/drover/"

// goTest is a function that go test runs.
type goTest struct {
	*goPackage
	function   string
	constraint string // of its file, such as "root && matrix"
}

// goPackage has what decides the suites of a directory's tests.
type goPackage struct {
	dir        string
	tests      []goTest
	imports    []string
	hasMain    bool // it has a TestMain, which may check for leaks
	seeded     bool // its tests do less with -short
	concurrent bool // it or its tests start or synchronize goroutines
	kubeClient bool // its tests link the Kubernetes client
}

var testFunction = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)

// findTests parses the sources. Unlike go test -list, it compiles nothing, and it finds tests behind any build tag.
func findTests(tree fs.FS) (tests []goTest, err error) {
	packages := map[string]*goPackage{}
	err = fs.WalkDir(tree, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && file != "." && (file == "build" || entry.Name() == "testdata" || entry.Name()[0] == '.'):
			return fs.SkipDir
		case !entry.Type().IsRegular() || !strings.HasSuffix(file, ".go"):
			return nil
		}
		dir := path.Dir(file)
		if packages[dir] == nil {
			packages[dir] = &goPackage{dir: dir}
		}
		return packages[dir].read(tree, file)
	})
	for _, p := range packages {
		p.kubeClient = p.links("k8s.io/client-go/", packages, map[*goPackage]bool{})
		tests = append(tests, p.tests...)
	}
	slices.SortStableFunc(tests, func(a, b goTest) int { return strings.Compare(a.dir, b.dir) })
	return tests, err
}

func (p *goPackage) read(tree fs.FS, name string) error {
	text, err := fs.ReadFile(tree, name)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	tags := constraintOf(file)
	if !namedForThisPlatform(name) {
		tags = otherPlatform
	}
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		switch {
		case !ok || !strings.HasSuffix(name, "_test.go") || f.Recv != nil:
		case f.Name.Name == "TestMain":
			p.hasMain = true
		case testFunction.MatchString(f.Name.Name):
			p.tests = append(p.tests, goTest{p, f.Name.Name, tags})
		}
	}
	if tags != "" {
		return nil
	}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.ImportSpec:
			p.imports = append(p.imports, strings.Trim(node.Path.Value, `"`))
		case *ast.GoStmt:
			p.concurrent = true
		case *ast.SelectorExpr:
			from, _ := node.X.(*ast.Ident)
			p.seeded = p.seeded || from.String() == "testing" && node.Sel.Name == "Short"
			p.concurrent = p.concurrent || from.String() == "sync" || from.String() == "errgroup" || node.Sel.Name == "Go"
		}
	}
	return nil
}

// otherPlatform is the constraint of a file that its name excludes here, such as cpu_arm64_test.go.
const otherPlatform = "another platform"

func namedForThisPlatform(name string) bool {
	platform := build.Default
	platform.OpenFile = func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("package p")), nil }
	match, err := platform.MatchFile(".", path.Base(name))
	return match && err == nil
}

func constraintOf(file *ast.File) string {
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if expr, err := constraint.Parse(comment.Text); err == nil && comment.Pos() < file.Package {
				return expr.String()
			}
		}
	}
	return ""
}

// links reports whether the package imports a path with that prefix, itself or through others of this module.
func (p *goPackage) links(prefix string, packages map[string]*goPackage, seen map[*goPackage]bool) bool {
	seen[p] = true
	return slices.ContainsFunc(p.imports, func(imported string) bool {
		next := packages[strings.TrimPrefix(imported, module)]
		return strings.HasPrefix(imported, prefix) || next != nil && !seen[next] && next.links(prefix, packages, seen)
	})
}
