package main

import (
	"go/ast"
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/tools/go/ast/inspector"
)

var (
	// metricConstructor matches Prometheus' constructors, and helpers that are named after a metric type.
	metricConstructor = regexp.MustCompile(`(counter|gauge|histogram|summary)(vec|func)?$`)
	// metricWord matches the name of a metric or label, but no help text.
	metricWord = regexp.MustCompile(`^\w+$`)
)

// metricLines lists each metric with its type and labels. It reads their declarations, because a scrape shows many of them
// only during a move.
func (t *tree) metricLines() (lines []string) {
	for _, p := range t.product() {
		for call := range inspector.All[*ast.CallExpr](inspector.New(p.Syntax)) {
			kind := metricConstructor.FindStringSubmatch(strings.ToLower(types.ExprString(call.Fun)))
			if kind == nil {
				continue
			}
			name := ""
			for _, word := range stringsIn(p.TypesInfo, call) {
				switch {
				case !metricWord.MatchString(word):
				case name != "":
					lines = append(lines, name+" has the label "+word)
				case strings.HasPrefix(word, "drover_"):
					name, lines = word, append(lines, word+" "+kind[1])
				}
			}
		}
	}
	return lines
}

// stringsIn returns the string constants in an expression, in order.
func stringsIn(info *types.Info, e ast.Expr) (all []string) {
	ast.Inspect(e, func(n ast.Node) bool {
		inner, _ := n.(ast.Expr)
		text, ok := stringValue(info, inner)
		if ok {
			all = append(all, text)
		}
		return !ok
	})
	return all
}
