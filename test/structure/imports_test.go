package structure

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// anything stands for third-party packages without limit.
var anything = []string{""}

// importRule says what the packages of a directory may import besides the standard library, themselves, and testify
// in tests. A part "*" of dir stands for any name.
type importRule struct {
	dir        string
	only       bool     // the rule is for dir itself, not for what lies below it
	module     []string // packages of this module, each with all below it; a trailing "$" leaves out those below, a trailing "/" the package itself
	thirdParty []string // prefixes
	kube       bool     // it may also import internal/kube and all below it
}

// importRules say who may import what. The first rule that fits a directory holds.
var importRules = []importRule{
	{dir: "internal/bounded"},
	{dir: "internal/filecopy"},
	{dir: "internal/firewall", thirdParty: []string{"github.com/google/nftables", "golang.org/x/sys"}},
	{dir: "internal/netmap"},
	{dir: "internal/endpoint"},
	{dir: "internal/ping", thirdParty: []string{"golang.org/x/net"}},
	{dir: "internal/traversal", thirdParty: []string{"golang.org/x/", "golang.zx2c4.com/wireguard/conn"}},
	{dir: "internal/units"},
	{dir: "internal/schedule", thirdParty: []string{"github.com/robfig/cron/v3"}},
	{dir: "internal/resource", module: []string{"agent/api/v1$", "state$"}, thirdParty: []string{"k8s.io/apimachinery/"}},
	{dir: "internal/portforward", module: []string{"agent/api/v1$"}},
	{dir: "internal/task"},
	{dir: "internal/progress"},
	{dir: "internal/traceid"},
	{dir: "internal/yamlfile", thirdParty: []string{"go.yaml.in/yaml/v3"}},
	{dir: "internal/manifest/schema", module: []string{"state$"}, thirdParty: []string{"k8s.io/api/", "k8s.io/apimachinery/", "sigs.k8s.io/json"}},
	{dir: "internal/manifest", module: []string{"agent/api", "agent/pod$", "internal/schedule", "state$"}, thirdParty: []string{"k8s.io/api/", "k8s.io/apimachinery/"}},
	{dir: "internal/logs", thirdParty: []string{"github.com/coreos/go-systemd/"}},
	{dir: "internal/inet", thirdParty: []string{"golang.org/x/sys"}},
	{dir: "internal/inodes", module: []string{"durable"}, thirdParty: []string{"golang.org/x/sys"}},
	{dir: "internal/runc", thirdParty: []string{"golang.org/x/sys", "github.com/cyphar/", "github.com/moby/sys/mountinfo", "github.com/opencontainers/runtime-spec"}},
	{dir: "internal/backup", module: []string{"agent/api", "configs", "durable", "state", "transport$"}, thirdParty: anything},
	{dir: "internal/support", module: []string{"agent/api", "agent/criu$", "configs", "state$", "volumes/registry"}, thirdParty: anything},
	{dir: "internal/kube", module: []string{"agent/api", "agent/doctor", "configs", "durable", "state$", "transport$"}, thirdParty: anything},
	{dir: "internal/drilllab", module: []string{"agent/api", "agent/pod", "internal/drill", "internal/manifest$", "state$", "test/lab", "test/wan", "test/workload", "volumes/"}, thirdParty: anything},
	{dir: "internal/drill", module: []string{"agent/api", "agent/drill", "internal/yamlfile", "state$"}, thirdParty: anything},
	{dir: "durable"},
	{dir: "state/internal/score"},
	{dir: "state/internal/table", thirdParty: []string{"github.com/tidwall/btree"}},
	{dir: "state", only: true, module: []string{"state/internal/"}},
	{dir: "state/quorum", module: []string{"state$"}, thirdParty: []string{"github.com/hashicorp/", "github.com/anishathalye/porcupine"}},
	{dir: "transport/wire"},
	{dir: "transport/lasting", module: []string{"transport/wire"}},
	{dir: "transport", module: []string{"durable", "state$", "transport/wire"}, thirdParty: anything},
	{dir: "volumes", module: []string{"durable", "state$"}, thirdParty: anything},
	{dir: "configs", module: []string{"state$"}, thirdParty: []string{"sigs.k8s.io/yaml"}},
	{dir: "agent/migrate/converge"},
	{dir: "agent/migrate/decide", module: []string{"state$"}},
	{dir: "agent/migrate", kube: true, module: []string{"agent/internal/preserve$", "agent/internal/sys/ruleset$", "durable", "state$"}},
	{dir: "agent/internal", kube: true, module: []string{"agent/", "configs", "durable", "internal/backup", "internal/manifest$", "internal/portforward", "internal/resource", "internal/schedule", "internal/support", "state", "transport", "volumes"}, thirdParty: anything}, // see checkFolders
	{dir: "agent/*", module: []string{"agent/internal/sys/cgroup$", "agent/internal/sys/conntrack$", "agent/internal/sys/detached$", "agent/internal/kernelstate$", "agent/internal/sys/nft$", "agent/internal/sys/pagetable$", "agent/internal/sys/ruleset$", "agent/internal/sys/thread$", "agent/internal/podconfig$", "agent/internal/preserve$", "agent/internal/podconfig/sleeppolicy$", "agent/internal/podconfig/staleness$", "agent/internal/sys/waits$", "durable", "internal/manifest/schema", "state$"}, thirdParty: anything},
	{dir: "agent", only: true, kube: true, module: []string{"agent", "configs", "durable", "internal/support", "state", "transport", "volumes"}, thirdParty: anything},
	{dir: "cmd/internal/credential", module: []string{"agent/api", "transport$"}, thirdParty: []string{"go.yaml.in/yaml/v3"}},
	{dir: "cmd/internal", kube: true, module: []string{"agent/api"}, thirdParty: anything},
	{dir: "cmd/*", kube: true, module: []string{"agent", "cmd/internal", "configs", "durable", "internal/backup", "internal/drill", "internal/drilllab", "internal/manifest$", "internal/manifest/generate", "internal/portforward", "internal/resource", "internal/support", "state", "test", "transport", "volumes"}, thirdParty: anything},
	{dir: "test/sim", module: []string{"state$", "agent/fence", "agent/migrate/decide"}, thirdParty: []string{"github.com/hashicorp/raft"}},
	{dir: "test", kube: true, module: []string{"agent", "configs", "durable", "internal/drill", "internal/drilllab", "state", "test", "transport", "volumes"}, thirdParty: anything},
}

// fit gives the part of dir that the rule's dir covers, "" if the rule isn't for dir.
func (r importRule) fit(dir string) string {
	want, have := strings.Split(r.dir, "/"), strings.Split(dir, "/")
	if len(have) < len(want) || r.only && len(have) > len(want) {
		return ""
	}
	for i, part := range want {
		if part != "*" && part != have[i] {
			return ""
		}
	}
	return strings.Join(have[:len(want)], "/")
}

// allows tells whether a package whose own directory is own may import path.
func (r importRule) allows(own, path string, test bool) bool {
	local, isLocal := strings.CutPrefix(path, module+"/")
	switch {
	case test && (local == "test/isolation" || local == "test/volatile" || local == "test/fixture" || local == "test/bird" || local == "test/lab" || local == "test/kubelab"): // what a test runs on, whatever it tests
		return true
	case local == "internal/bounded", local == "internal/filecopy", local == "internal/task", local == "internal/progress", local == "internal/units", local == "internal/yamlfile", local == "internal/inodes", local == "internal/inet", local == "internal/firewall", local == "internal/netmap", local == "internal/runc", local == "internal/traceid", local == "internal/logs",
		local == "internal/endpoint", local == "internal/ping", local == "internal/traversal":
		return true
	case strings.HasPrefix(local+"/", "internal/kube/") && r.kube:
		return true
	case isLocal:
		return local == own || !r.only && strings.HasPrefix(local, own+"/") || slices.ContainsFunc(r.module, func(m string) bool {
			exact, only := strings.CutSuffix(m, "$")
			return local == exact || !only && strings.HasPrefix(local, strings.TrimSuffix(m, "/")+"/")
		})
	case !strings.Contains(strings.Split(path, "/")[0], "."):
		return true // standard library
	case test && strings.HasPrefix(path, "github.com/stretchr/testify"):
		return true
	}
	return slices.ContainsFunc(r.thirdParty, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// commandImportsTests reports whether a command other than lab and bench imports a package of test/.
func commandImportsTests(file, imported string) bool {
	return strings.HasPrefix(file, "cmd/") && strings.HasPrefix(imported, module+"/test/") &&
		!strings.HasPrefix(file, "cmd/drover/lab") && !strings.HasPrefix(file, "cmd/drover/bench")
}

func checkImports(tr tree) []string {
	var problems []string
	for _, src := range tr.sources() {
		if src.dir == "." {
			continue // the top level's guard has its say
		}
		i := slices.IndexFunc(importRules, func(r importRule) bool { return r.fit(src.dir) != "" })
		if i < 0 {
			problems = append(problems, fmt.Sprintf("%s: no rule says what %s may import", src.path, src.dir))
			continue
		}
		rule := importRules[i]
		for _, spec := range src.Imports {
			path, err := strconv.Unquote(spec.Path.Value)
			if err != nil || !rule.allows(rule.fit(src.dir), path, src.test) || commandImportsTests(src.path, path) {
				problems = append(problems, fmt.Sprintf("%s: %s may not import %s", src.path, src.dir, path))
			}
		}
	}
	return problems
}

// importViolations has, for each row of the table, imports that it forbids.
var importViolations = []struct{ dir, path string }{
	{"durable", module + "/state"},
	{"durable", "github.com/hashicorp/raft"},
	{"state", module + "/transport/wire"},
	{"state", module + "/state/quorum"},
	{"state", "github.com/hashicorp/raft"},
	{"state/quorum", module + "/transport"},
	{"state/quorum", "github.com/vishvananda/netlink"},
	{"transport/wire", module + "/state"},
	{"transport/wire", module + "/transport"},
	{"transport/wire", "github.com/hashicorp/raft"},
	{"transport/lasting", module + "/transport"},
	{"transport/lasting", "github.com/quic-go/quic-go"},
	{"transport", module + "/state/quorum"},
	{"transport", module + "/volumes"},
	{"transport", module + "/agent"},
	{"volumes", module + "/state/quorum"},
	{"volumes", module + "/transport/wire"},
	{"configs", module + "/agent"},
	{"configs", "github.com/hashicorp/raft"},
	{"agent/migrate", module + "/volumes"},
	{"agent/migrate", module + "/agent/pod"},
	{"agent/migrate", "golang.org/x/sync/errgroup"},
	{"agent/migrate/converge", module + "/state"},
	{"agent/migrate/converge", "golang.org/x/sync/errgroup"},
	{"agent/migrate/decide", module + "/agent/migrate"},
	{"agent/migrate/decide", "golang.org/x/sync/errgroup"},
	{"agent", module + "/cmd/drover"},
	{"agent", module + "/test/lab"},
	{"agent/internal/pipeline/source", module + "/agent"},
	{"agent/internal/pipeline/source", module + "/test/lab"},
	{"agent/pod", module + "/agent/internal/driver"},
	{"agent/api", module + "/agent/pod"},
	{"agent/checkpoint", module + "/agent/pod"},
	{"agent/criu", module + "/agent/pod"},
	{"agent/criu/images", module + "/agent"},
	{"agent/doctor", module + "/agent/criu"},
	{"agent/drill", module + "/transport"},
	{"agent/fence", module + "/agent/pod"},
	{"agent/gossip", module + "/state/quorum"},
	{"agent/pager", module + "/agent/criu"},
	{"agent/pager/send", module + "/agent/migrate"},
	{"agent/pod", module + "/agent/criu"},
	{"agent/pod", module + "/configs"},
	{"agent/route", module + "/agent/pod"},
	{"test/sim", module + "/agent/migrate"},
	{"test/sim", module + "/state/quorum"},
	{"test/sim", "github.com/vishvananda/netlink"},
}

var importBreaches = func() []breach {
	var all []breach
	for _, v := range importViolations {
		all = append(all, breach{v.dir + " may not import " + v.path, map[string]string{v.dir + "/x.go": "package x\n\nimport _ \"" + v.path + "\"\n"}})
	}
	return append(all,
		breach{"may not import", map[string]string{"cmd/drover/migrate.go": "package main\n\nimport _ \"" + module + "/test/wan\"\n"}},
		breach{"no rule", map[string]string{"pkg/x.go": "package pkg\n"}},
		breach{"may not import", map[string]string{"test/sim/x.go": "package sim\n\nimport _ \"" + module + "/cmd/drover\"\n"}},
		breach{"may not import", map[string]string{"state/x.go": "package state\n\nimport _ \"github.com/stretchr/testify/require\"\n"}},
	)
}()
