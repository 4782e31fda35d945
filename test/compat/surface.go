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

// surface is what users of a source tree can rely on.
type surface struct {
	tree  *tree
	lists []list
}

// list is one file of a baseline. Each line states one fact that a later tree must still have.
type list struct {
	file  string
	lines []string
}

// tree is a type-checked module.
type tree struct {
	module   string
	packages []*packages.Package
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
	cli := binary(filepath.Join(scratch, "drover"))
	build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", string(cli), "./cmd/drover")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("building drover in %s: %w\n%s", dir, err, out)
	}

	commands, err := cli.commands(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing the commands: %w", err)
	}
	flags, flagErr := cli.commandLines(ctx, commands)
	codes, codeErr := cli.exitCodes(ctx, scratch)
	api, apiErr := t.apiLines()
	return &surface{t, []list{
		{"commands.txt", flags},
		{"output.txt", t.outputLines(commands)},
		{"exit-codes.txt", codes},
		{"config.txt", t.configLines()},
		{"api.txt", api},
	}}, errors.Join(flagErr, codeErr, apiErr)
}

func load(ctx context.Context, dir string) (*tree, error) {
	all, err := packages.Load(&packages.Config{
		Context: ctx, Dir: dir, Mode: packages.LoadSyntax | packages.NeedModule, BuildFlags: []string{"-buildvcs=false"},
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
	for _, l := range s.lists {
		lines := slices.Compact(slices.Sorted(slices.Values(l.lines)))
		if err := os.WriteFile(filepath.Join(dir, l.file), []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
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
	for _, l := range s.lists {
		text, err := os.ReadFile(filepath.Join(dir, l.file))
		if err != nil {
			return nil, err
		}
		have := map[string]bool{}
		for _, line := range l.lines {
			have[line], have[line+optional] = true, true
		}
		// An empty file has one empty line, which no surface has: it fails instead of checking nothing.
		for line := range strings.SplitSeq(strings.TrimSuffix(string(text), "\n"), "\n") {
			if !have[line] {
				problems = append(problems, fmt.Sprintf("%s: gone or changed: %s", l.file, line))
			}
		}
	}
	return problems, nil
}
