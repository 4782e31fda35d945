package structure

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// plainWords maps words that readers would have to learn to the field's terms. Some survive in exported names and stored
// data, which must not change.
var plainWords = map[string]string{
	"acquaintances": "known peers",
	"anew":          "again",
	"bequeath":      "save",
	"bequest":       "saved state",
	"bereft":        "memory lost",
	"census":        "usage scan",
	"dispensable":   "evictable",
	"lineage":       "checkpoint chain",
	"mend":          "repair",
	"mends":         "repairs",
	"newcomer":      "joining node",
	"patience":      "timeout",
	"regent":        "lease manager",
}

// plainDirs are where comments and unexported names use those terms. The manual does too.
var plainDirs = []string{"agent/internal/", "cmd/", "state/"}

var (
	quoted    = regexp.MustCompile("`[^`]*`|\"[^\"]*\"")
	lowerWord = regexp.MustCompile(`\b[a-z]+\b`)
	upper     = regexp.MustCompile(`[A-Z]`)
)

func checkPlainWords(tr tree) (problems []string) {
	check := func(path, text string) {
		for _, word := range lowerWord.FindAllString(quoted.ReplaceAllString(text, ""), -1) {
			if plain := plainWords[word]; plain != "" {
				problems = append(problems, fmt.Sprintf("%s: write %q, not %q", path, plain, word))
			}
		}
	}
	for _, file := range tr.files {
		if strings.HasSuffix(file, ".md") {
			check(file, string(tr.read(file)))
		}
	}
	for _, src := range tr.sources() {
		if src.test || src.generated || src.dir != "agent" && !slices.ContainsFunc(plainDirs, func(dir string) bool { return strings.HasPrefix(src.path, dir) }) {
			continue
		}
		for _, comment := range src.Comments {
			check(src.path, comment.Text())
		}
		ast.Inspect(src.File, func(n ast.Node) bool {
			if name, ok := n.(*ast.Ident); ok && !name.IsExported() {
				check(src.path, strings.ToLower(upper.ReplaceAllString(name.Name, " $0")))
			}
			return true
		})
	}
	return problems
}

var wordBreaches = []breach{
	{`write "timeout"`, map[string]string{"agent/internal/mesh/peer/x.go": "package peer\n\nconst linkPatience = 1\n"}},
	{`write "again"`, map[string]string{"state/x.go": "package state\n\n// It begins anew.\n"}},
	{`write "repair"`, map[string]string{"docs/a.md": "Run this to mend it.\n"}},
}
