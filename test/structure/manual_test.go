package structure

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

var (
	htmlComments = regexp.MustCompile(`(?s)<!--.*?-->`)
	versionTalk  = regexp.MustCompile(`(?i)feature\s+level|older\s+(agent|drover|release|build|node)`)
	sourceTalk   = regexp.MustCompile("\\b(Test|Benchmark)[A-Z]\\w+|\\w+\\.go\\b|`(agent|cmd|internal|state|test|transport|volumes)/[a-z]\\w*")
)

// forUsers reports whether a file is a page that someone without the sources reads.
func forUsers(file string) bool {
	forDevelopers := strings.HasPrefix(file, "docs/develop/") || file == architecture || file == "docs/BENCHMARKS.md"
	return file == "README.md" || strings.HasPrefix(file, "docs/") && path.Ext(file) == ".md" && !forDevelopers
}

// checkManual keeps mixed versions to the upgrade page, and tests and sources out of the users' pages.
func checkManual(tr tree) (problems []string) {
	for _, file := range tr.files {
		if !forUsers(file) {
			continue
		}
		text := htmlComments.ReplaceAll(tr.read(file), nil)
		if words := versionTalk.Find(text); words != nil && file != "docs/operate/upgrade.md" && file != "docs/reference/commands.md" {
			problems = append(problems, fmt.Sprintf("%s: %q belongs on the upgrade page", file, words))
		}
		if words := sourceTalk.Find(text); words != nil {
			problems = append(problems, fmt.Sprintf("%s: %q belongs on a page for developers", file, words))
		}
	}
	return problems
}

var manualBreaches = []breach{
	{`"feature\nlevel" belongs on the upgrade page`, map[string]string{"docs/moves/a.md": "It needs feature\nlevel 7.\n"}},
	{`"TestFence" belongs on a page for developers`, map[string]string{"docs/moves/a.md": "`TestFence` shows it.\n"}},
	{`"methods.go" belongs on a page for developers`, map[string]string{"README.md": "See methods.go.\n"}},
}

// checkIndexes wants each page of a folder in that folder's index, and each index in the manual's.
func checkIndexes(tr tree) (problems []string) {
	for _, file := range tr.files {
		if inFolder, _ := path.Match("docs/*/*.md", file); !inFolder {
			continue
		}
		index, link := path.Join(path.Dir(file), "README.md"), path.Base(file)
		if file == index {
			index, link = "docs/README.md", strings.TrimPrefix(file, "docs/")
		}
		if !strings.Contains(string(tr.read(index)), "]("+link+")") {
			problems = append(problems, fmt.Sprintf("%s: is not listed in %s", file, index))
		}
	}
	return problems
}

var indexBreaches = []breach{
	{"docs/moves/a.md: is not listed in docs/moves/README.md", map[string]string{"docs/moves/a.md": "", "docs/moves/README.md": "[b](b.md)\n"}},
	{"docs/moves/README.md: is not listed in docs/README.md", map[string]string{"docs/moves/README.md": ""}},
}

// Installed agents and alert rules keep printing these, whatever this tree says.
func TestPagesThatReleasesLinkToExist(t *testing.T) {
	tr := repository(t)
	for _, page := range strings.Fields("BENCHMARKS configuration example failures install kubernetes manifest-fields metrics network troubleshooting") {
		assert.True(t, tr.has("docs/"+page+".md"), page)
	}
	headings := anchors(tr.read("docs/metrics.md"))
	for _, runbook := range []string{
		"a-certificate-expires-soon", "a-node-is-down", "a-pod-keeps-restarting", "a-pod-stays-frozen", "a-standby-is-out-of-date",
		"moves-fail-or-pause-too-long", "pods-have-failed-over", "the-disk-is-almost-full", "the-servers-are-in-trouble",
	} {
		assert.True(t, slices.Contains(headings, runbook), runbook)
	}
}
