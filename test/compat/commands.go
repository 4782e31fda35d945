package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// hiddenCommands are in no help text. They count because a process of one version starts them from the binary of
// another during an upgrade, because packaging scripts call them, or because they are shortcuts that users type.
var hiddenCommands = []string{
	"fault", "fence", "pager", "resolver", "restore-sockets", "small-pages", "tunnel", "witness",
	"man", "lab wan-router", "lab site-init", "lab site-exec",
	"ps", "pods", "nodes", "migrations", "images", "volumes", "checkpoints",
}

// binary is the path of a built drover or kubectl-drover. Commands and flags are read from its help, not from its source.
type binary string

// name is what a user types to run the binary.
func (b binary) name() string { return strings.ReplaceAll(filepath.Base(string(b)), "-", " ") }

// args returns the arguments that select a command.
func (b binary) args(c command) []string { return strings.Fields(strings.TrimPrefix(c.path, b.name())) }

// command is what the help says about one command.
type command struct {
	path     string // such as "drover pod ls"
	summary  string // its line in the help of its parent; empty if it is hidden
	aliases  []string
	flags    []option
	children []child
}

type child struct{ name, summary string }

type option struct {
	name, shorthand, fallback string
	takesValue                bool
	help                      string // its whole line, without padding
}

var (
	childLine  = regexp.MustCompile(`^  (\S+) +(.*)$`)
	optionLine = regexp.MustCompile(`^  (?:(-\w), |    )(--[\w-]+)( \S)?`)
	// fallbackText is what pflag appends for a default: a quoted string, or a value without blanks.
	fallbackText = regexp.MustCompile(` \(default (".*"|\S+)\)$`)
	usagePath    = regexp.MustCompile(`^  ((?:kubectl )?drover(?: [a-z][a-z0-9-]*)*)(?: |$)`)
)

// parseHelp reads cobra's help of one command.
func parseHelp(text string) command {
	var c command
	section := ""
	if i := strings.LastIndex(text, "\nUsage:\n"); i >= 0 {
		text = text[i:] // the description before it is free text
	}
	for line := range strings.SplitSeq(text, "\n") {
		if !strings.HasPrefix(line, " ") {
			section = line
			continue
		}
		switch {
		case section == "Usage:":
			if m := usagePath.FindStringSubmatch(line); m != nil {
				c.path = m[1]
			}
		case section == "Aliases:":
			c.aliases = strings.Split(strings.TrimSpace(line), ", ")[1:]
		case strings.HasSuffix(section, "Flags:"):
			if m := optionLine.FindStringSubmatch(line); m != nil {
				c.flags = append(c.flags, option{name: m[2], shorthand: m[1], takesValue: m[3] != "", help: strings.Join(strings.Fields(line), " ")})
			}
			if m := fallbackText.FindStringSubmatch(line); m != nil && len(c.flags) > 0 {
				c.flags[len(c.flags)-1].fallback = m[1]
			}
		case section != "Examples:" && strings.HasSuffix(section, ":"): // "Available Commands:", or the title of a group
			if m := childLine.FindStringSubmatch(line); m != nil {
				c.children = append(c.children, child{m[1], m[2]})
			}
		}
	}
	return c
}

// command returns a call of the binary with an empty environment, since some defaults come from there.
func (b binary) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, string(b), args...)
	cmd.Env = []string{}
	return cmd
}

// commands returns the commands in the help of the binary, and those of the hidden ones that it has.
func (b binary) commands(ctx context.Context, hidden ...string) ([]command, error) {
	queue := []command{{path: b.name()}}
	for _, name := range hidden {
		queue = append(queue, command{path: b.name() + " " + name})
	}
	var all []command
	for ; len(queue) > 0; queue = queue[1:] {
		out, err := b.command(ctx, append([]string{"help"}, b.args(queue[0])...)...).CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("help of %s: %w\n%s", queue[0].path, err, out)
		}
		c := parseHelp(string(out))
		if c.path != queue[0].path {
			continue // for an unknown command, cobra prints the help of its parent
		}
		c.summary = queue[0].summary
		all = append(all, c)
		for _, sub := range c.children {
			queue = append(queue, command{path: c.path + " " + sub.name, summary: sub.summary})
		}
	}
	return all, nil
}

// spellings returns the ways to call c: by its name and by its aliases. So a renamed command passes if its old name
// stays as an alias.
func (c command) spellings() []string {
	all := []string{c.path}
	for _, alias := range c.aliases {
		all = append(all, c.path[:strings.LastIndex(c.path, " ")+1]+alias)
	}
	return all
}

// commandLines lists each command, and each flag with its type, default and shorthand.
func (b binary) commandLines(ctx context.Context, commands []command) ([]string, error) {
	var lines []string
	flagTypes := map[string]string{} // by help line, so that an inherited flag is probed once
	for _, c := range commands {
		facts := []string{""}
		for _, f := range slices.DeleteFunc(slices.Clone(c.flags), func(f option) bool { return f.name == "--help" }) {
			if flagTypes[f.help] == "" {
				var err error
				if flagTypes[f.help], err = b.flagType(ctx, c, f); err != nil {
					return nil, err
				}
			}
			fact := " " + f.name + " " + flagTypes[f.help]
			if f.fallback != "" {
				fact += " = " + f.fallback
			}
			facts = append(facts, fact)
			if f.shorthand != "" {
				facts = append(facts, " "+f.shorthand+" is "+f.name)
			}
		}
		for _, path := range c.spellings() {
			for _, fact := range facts {
				lines = append(lines, path+fact)
			}
		}
	}
	return lines, nil
}

// flagType finds the type of a flag from the error for a bad value: the help shows only a placeholder, which may be
// reworded. --help keeps the command from running.
func (b binary) flagType(ctx context.Context, c command, f option) (string, error) {
	if !f.takesValue {
		return "switch", nil
	}
	out, err := b.command(ctx, append(b.args(c), f.name+"=x", "--help")...).CombinedOutput()
	if err == nil {
		return "text", nil
	}
	if _, exited := errors.AsType[*exec.ExitError](err); !exited || ctx.Err() != nil {
		return "", fmt.Errorf("trying %s %s: %w", c.path, f.name, err)
	}
	for kind, complaint := range map[string]string{ // as pflag words it before and since 1.1: a release may have either
		"integer":  `strconv\.Parse(Int|Uint)|flag: must be an? (non-negative )?integer`,
		"number":   `strconv\.ParseFloat|flag: must be a number\n`,
		"duration": `time: invalid duration|flag: must be a duration like "30s"`,
	} {
		if regexp.MustCompile(complaint).Match(out) {
			return kind, nil
		}
	}
	return "text", nil // in a syntax of drover's own, such as a size
}
