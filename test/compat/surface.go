package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// goFile is the file of a baseline that holds the exported Go declarations.
const goFile = "go.txtar"

// optional ends the line of a JSON field that may be omitted. Such a field may become a mandatory one, but not the reverse.
const optional = " (optional)"

// requires joins a subject and a restriction on it. A later tree may drop such a line, and may add one only for a new subject.
const requires = " requires "

// surface is what users of a source tree can rely on.
type surface struct {
	tree *tree
	// lists has the lines of each file of a baseline. A line states one fact that a later tree must still have.
	lists map[string][]string
}

// tree is a type-checked module.
type tree struct {
	module   string
	packages []*packages.Package
}

// product returns the packages outside test/.
func (t *tree) product() []*packages.Package {
	return slices.DeleteFunc(slices.Clone(t.packages), func(p *packages.Package) bool { return strings.HasPrefix(p.PkgPath, t.module+"/test/") })
}

// describe builds and inspects the module in dir.
func describe(ctx context.Context, dir string) (*surface, error) {
	t, err := load(ctx, dir)
	if err != nil {
		return nil, fmt.Errorf("loading the packages in %s: %w", dir, err)
	}
	scratch, err := os.MkdirTemp("", "compat")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	cli, plugin := binary(filepath.Join(scratch, "drover")), binary(filepath.Join(scratch, "kubectl-drover"))
	build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", scratch, "./cmd/drover", "./cmd/kubectl-drover")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("building drover in %s: %w\n%s", dir, err, out)
	}

	commands, cliErr := cli.commands(ctx, hiddenCommands...)
	pluginCommands, pluginErr := plugin.commands(ctx)
	if err := errors.Join(cliErr, pluginErr); err != nil {
		return nil, fmt.Errorf("listing the commands: %w", err)
	}
	var errs []error
	collect := func(lines []string, err error) []string {
		errs = append(errs, err)
		return lines
	}
	lists := map[string][]string{
		"commands.txt":    slices.Concat(collect(cli.commandLines(ctx, commands)), collect(plugin.commandLines(ctx, pluginCommands))),
		"output.txt":      slices.Concat(t.outputLines(cli, commands), t.outputLines(plugin, pluginCommands)),
		"exit-codes.txt":  slices.Concat(collect(cli.exitCodes(ctx, scratch)), collect(plugin.pluginExitCodes(ctx, scratch))),
		"config.txt":      t.configLines(),
		"api.txt":         collect(t.apiLines()),
		"resources.txt":   collect(resourceLines(dir)),
		"chart.txt":       collect(chartLines(dir)),
		"annotations.txt": t.annotationLines(),
		"metrics.txt":     t.metricLines(),
		"drills.txt":      t.drillLines(),
	}
	return &surface{t, lists}, errors.Join(errs...)
}

func load(ctx context.Context, dir string) (*tree, error) {
	all, err := packages.Load(&packages.Config{
		Context: ctx, Dir: dir, Mode: packages.LoadSyntax | packages.NeedModule | packages.NeedEmbedFiles, BuildFlags: []string{"-buildvcs=false"},
	}, "./...")
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if len(p.Errors) > 0 {
			return nil, p.Errors[0]
		}
	}
	if len(all) == 0 || all[0].Module == nil {
		return nil, errors.New("there is no Go module; run this in the root of the repository")
	}
	return &tree{all[0].Module.Path, all}, nil
}

// write makes dir the baseline of this surface.
func (s *surface) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for file, list := range s.lists {
		lines := slices.Compact(slices.Sorted(slices.Values(list)))
		if err := os.WriteFile(filepath.Join(dir, file), []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, goFile), s.tree.declarations(), 0o644)
}

// check returns what the baseline in dir has and this surface lacks.
func (s *surface) check(dir string) ([]string, error) {
	declarations, err := os.ReadFile(filepath.Join(dir, goFile))
	if err != nil {
		return nil, err
	}
	problems, err := s.tree.incompatibleWith(declarations)
	if err != nil {
		return nil, err
	}
	// The baseline decides which lists count: an earlier release has fewer.
	files, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		// An empty file has one empty line, which no surface has: it fails instead of checking nothing.
		name, released := filepath.Base(file), strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
		for _, problem := range compare(released, s.lists[name]) {
			problems = append(problems, name+": "+problem)
		}
	}
	return problems, nil
}

// compare returns the incompatible differences between two versions of a list.
func compare(released, current []string) (problems []string) {
	have := map[string]bool{}
	for _, line := range current {
		have[line], have[line+optional] = true, true
		if subject, _, ok := strings.Cut(line, requires); ok && slices.Contains(released, subject) && !slices.Contains(released, line) {
			problems = append(problems, "new restriction: "+line)
		}
	}
	for _, line := range released {
		if !have[line] && !strings.Contains(line, requires) {
			problems = append(problems, "gone or changed: "+line)
		}
	}
	return problems
}
