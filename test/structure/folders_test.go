package structure

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	architecture = "docs/ARCHITECTURE.md"
	// maxFolders keeps the tree on one screen.
	maxFolders = 25
)

// hostPodFolders may import agent/pod. All others reach a pod only through package driver.
var hostPodFolders = []string{"driver/host", "driver/drivertest", "pods", "workloads", "server", "agenttest"}

var (
	folderList = regexp.MustCompile(`(?m)^  internal .*\n((?:    \w.*\n)+)`)
	folderName = regexp.MustCompile(`(?m)^    \w+`)
)

// folderOrder returns the folders of agent/internal as the manual shows them.
func folderOrder(tr tree) (order []string) {
	if !slices.Contains(tr.files, architecture) {
		return nil
	}
	for _, name := range folderName.FindAllString(folderList.FindString(string(tr.read(architecture))), -1) {
		order = append(order, strings.TrimSpace(name))
	}
	return order
}

// folderOf returns the folder of agent/internal that holds dir, or "".
func folderOf(dir string) string {
	below, ok := strings.CutPrefix(dir, agentInternal)
	if !ok {
		return ""
	}
	folder, _, _ := strings.Cut(below, "/")
	return folder
}

func checkFolders(tr tree) (problems []string) {
	order := folderOrder(tr)
	if len(order) > maxFolders {
		problems = append(problems, fmt.Sprintf("%s: %d folders, more than %d", architecture, len(order), maxFolders))
	}
	rule := "It may import no other folder"
	for _, folder := range order {
		if doc := agentInternal + folder + "/doc.go"; !slices.Contains(tr.files, doc) || !strings.Contains(string(tr.read(doc)), rule) {
			problems = append(problems, fmt.Sprintf("%s: it must say %q", doc, rule))
		}
		rule = "It may import the folders up to " + folder + ","
	}
	for _, src := range tr.sources() {
		if folderOf(src.dir) != "" && !src.test {
			problems = append(problems, checkFolderImports(src, order)...)
		}
	}
	return problems
}

func checkFolderImports(src source, order []string) (problems []string) {
	folder := folderOf(src.dir)
	at := slices.Index(order, folder)
	if at < 0 {
		return []string{fmt.Sprintf("%s: add %s to the tree in %s", src.path, folder, architecture)}
	}
	hostPods := slices.ContainsFunc(hostPodFolders, func(f string) bool { return strings.HasPrefix(src.path, agentInternal+f+"/") })
	for _, dir := range importsOf(src) {
		switch other := folderOf(dir); {
		case other != "" && !slices.Contains(order[:at+1], other):
			problems = append(problems, fmt.Sprintf("%s: %s may not import %s, which is a later folder", src.path, folder, other))
		case other != "" && strings.HasSuffix(dir, "test") && !strings.HasSuffix(src.dir, "test"):
			problems = append(problems, fmt.Sprintf("%s: only tests may import %s", src.path, dir))
		case (dir == "agent/pod" || dir == agentInternal+"driver/host") && !hostPods:
			problems = append(problems, fmt.Sprintf("%s: %s may not import %s; use package driver", src.path, folder, dir))
		}
	}
	return problems
}

// ordered adds a manual with three folders to a tree.
func ordered(files map[string]string) map[string]string {
	files[architecture] = "  internal x\n    driver x\n    pipeline x\n    moves x\n"
	return files
}

var folderBreaches = []breach{
	{"later folder", ordered(importing("agent/internal/pipeline/target", "agent/internal/moves/group"))},
	{"only tests", ordered(importing("agent/internal/moves", "agent/internal/driver/drivertest"))},
	{"use package driver", ordered(importing("agent/internal/pipeline/source", "agent/pod"))},
	{"use package driver", ordered(importing("agent/internal/moves", "agent/internal/driver/host"))},
	{"add novel to the tree", ordered(importing("agent/internal/novel", "state"))},
	{"up to pipeline", ordered(map[string]string{"agent/internal/moves/doc.go": "// Package moves moves.\npackage moves\n"})},
	{"more than 25", map[string]string{architecture: "  internal x\n" + strings.Repeat("    x x\n", maxFolders+1)}},
}
