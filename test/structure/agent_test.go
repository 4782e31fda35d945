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

// agentLayers orders the packages under agent/internal, as docs/ARCHITECTURE.md shows them. A package may import only those
// before it.
var agentLayers = slices.Concat([]string{
	"task", "watchdog", "observe", "events", "history", "tracing", "waits", "kernelstate", "conntrack", "nft", "pagetable", "disk", "cgroup", "detached", "frame", "preserve", "node", "netfault", "driver", "process", "identity", "filelock", "subpath", "landlock", "backlog", "sockets",
	"cluster", "audit", "authz", "users", "ownership", "peer", "enroll", "podconfig", "offline", "secrets", "rotation",
	"staleness", "storage", "images",
	"network/follow", "network/catalog", "network", "network/flows", "network/dns", "network/service", "network/policy",
	"network/bgp", "network/neighbor", "network/stack",
	"fencing", "freeze", "filesync", "paging", "memsync", "replica", "copies", "teardown",
	"source", "admission", "restore", "target", "checkpointer", "standby", "migration", "resume", "recovery", "usage",
	"traffic", "topology", "dispatch", "coldmove", "restart", "group", "removal", "drain", "rebalance", "health", "scrub",
	"driver/kubelet", "clusternet", "projected", "witness", "faults", "drills", "hometoken", "kubemove", "recreate", "metrics", "startup", "objects",
}, hostPodLayers, testLayers)

// hostPodLayers may import agent/pod. All packages before them reach a pod only through package driver.
var hostPodLayers = []string{"driver/host", "probe", "supervisor", "workloads", "control", "serving", "reset"}

// testLayers come last, so that only tests can import them.
var testLayers = []string{"agenttest", "events/eventstest", "nodetest", "driver/drivertest"}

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

func checkAgentLayers(tr tree) (problems []string) {
	for _, src := range tr.sources() {
		name, internal := strings.CutPrefix(src.dir, agentInternal)
		if !internal || src.test {
			continue
		}
		layer := slices.Index(agentLayers, name)
		if layer < 0 {
			problems = append(problems, fmt.Sprintf("%s: add %s to agentLayers and to docs/ARCHITECTURE.md", src.path, name))
			continue
		}
		for _, dir := range importsOf(src) {
			if other, ok := strings.CutPrefix(dir, agentInternal); ok && !slices.Contains(agentLayers[:layer], other) {
				problems = append(problems, fmt.Sprintf("%s: %s may not import %s, which is in a later layer", src.path, name, other))
			}
			if dir == "agent/pod" && !slices.Contains(hostPodLayers, name) {
				problems = append(problems, fmt.Sprintf("%s: %s may not import agent/pod; use package driver", src.path, name))
			}
		}
	}
	return problems
}

func importing(dir, other string) map[string]string {
	return map[string]string{dir + "/x.go": "package x\n\nimport _ \"" + module + "/" + other + "\"\n"}
}

var layerBreaches = []breach{
	{"later layer", importing("agent/internal/paging", "agent/internal/target")},
	{"later layer", importing("agent/internal/recovery", "agent/internal/driver/host")},
	{"later layer", importing("agent/internal/control", "agent/internal/agenttest")},
	{"use package driver", importing("agent/internal/source", "agent/pod")},
	{"add novel to agentLayers", importing("agent/internal/novel", "state")},
}

// The root package only wires, and a package under agent/internal has one job. Tests don't count.
const (
	maxRootFiles     = 6
	maxRootLines     = 800
	maxInternalLines = 2000
)

func checkAgentSize(tr tree) (problems []string) {
	files, lines := map[string]int{}, map[string]int{}
	for _, src := range tr.sources() {
		if !src.test && !src.generated {
			files[src.dir]++
			lines[src.dir] += src.lines
		}
	}
	if files["agent"] > maxRootFiles || lines["agent"] > maxRootLines {
		problems = append(problems, fmt.Sprintf("agent: %d files and %d lines are more than wiring; move code to agent/internal", files["agent"], lines["agent"]))
	}
	for _, dir := range slices.Sorted(maps.Keys(lines)) {
		if strings.HasPrefix(dir, agentInternal) && lines[dir] > maxInternalLines {
			problems = append(problems, fmt.Sprintf("%s: %d lines, more than %d: split it", dir, lines[dir], maxInternalLines))
		}
	}
	return problems
}

var sizeBreaches = []breach{
	{"more than wiring", map[string]string{"agent/x.go": "package agent" + strings.Repeat("\n", maxRootLines+1)}},
	{"split it", map[string]string{"agent/internal/peer/x.go": "package peer" + strings.Repeat("\n", maxInternalLines+1)}},
}

// checkEmbeddedComponents finds structs that embed a pointer to a type of another agent package. The struct would gain all of
// that component's methods, and nobody could see which of them it needs. The exception is control.Backend, whose only job is
// to join the API's handlers.
func checkEmbeddedComponents(tr tree) (problems []string) {
	for _, src := range tr.sources() {
		if src.test || src.dir != "agent" && !strings.HasPrefix(src.dir, agentInternal) || src.path == agentInternal+"control/backend.go" {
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
		"agent/internal/source/x.go": "package source\n\nimport \"" + module + "/agent/internal/node\"\n\ntype x struct{ *node.Node }\n",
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
