package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// suite is a set of tests that run in the same way: Go tests, or commands that pass by exiting with 0.
type suite struct {
	name  string
	needs string // make targets, which install and build what the tests use beyond test-prerequisites

	has      func(goTest) bool
	flags    string // for go test
	env      []string
	isolated bool // each package gets its own mount namespace
	hermetic bool // Go's cache of test results is valid for it

	commands []command
}

type command struct{ name, script string }

// test is one test of one suite. Its name is DIRECTORY/FUNCTION, or that of its command.
type test struct {
	suite *suite
	name  string
	goTest
	script string
}

const (
	meshDir       = "test/host"
	kubernetesDir = "test/kubernetes"
	judgeDir      = "agent/internal/workloads"
)

// onEmulatedNodes shares the guests' code with the suite hosts, but needs Kubernetes too.
const onEmulatedNodes = "TestKubernetesHosts"

// emulated reports whether another test runs this one under QEMU: TestHosts on its guests' kernel, or TestInstall on arm64.
func (t goTest) emulated() bool {
	return t.dir == "agent/bpf/writes" && t.constraint == "hosts" ||
		t.dir == "agent/criu" && t.constraint == otherPlatform && strings.Contains(t.function, "CPU")
}

// onARM64 reports whether the test needs emulated arm64 hosts.
func (t goTest) onARM64() bool {
	return t.constraint == "hosts" && strings.HasPrefix(t.function, "TestARM64")
}

// needsOneNetwork reports whether the test needs clusters that have the same pod network.
func (t goTest) needsOneNetwork() bool {
	return t.constraint == "kubernetes" && t.dir == kubernetesDir && strings.HasPrefix(t.function, "TestOneNetwork")
}

// needsOneServer reports whether the test needs a mesh in which the other Kubernetes nodes are plain.
func (t goTest) needsOneServer() bool {
	return t.constraint == "kubernetes" && t.dir == kubernetesDir && strings.HasPrefix(t.function, "TestOneServer")
}

// slowWithRace reports whether the race detector costs too much for every push. The Kubernetes client compiles for minutes, and
// the tools under test/ compute for minutes.
func (t goTest) slowWithRace() bool { return t.kubeClient || strings.HasPrefix(t.dir, "test/") }

// suites lists every suite, the quickest first.
func suites(found []goTest) []*suite {
	const (
		// The race detector crashes when two threads fire timers of one testing/synctest bubble (https://go.dev/issue/78156), so it
		// gets one thread. It finds races by the lack of synchronization, and doesn't need them to happen at the same instant.
		// It also compiles everything again, which takes longer than the tests. Without inlining that is quicker.
		race       = "-short -race -cpu=1 -gcflags=all=-l -timeout=30m"
		mesh       = "-tags=root -parallel=3 -timeout=120m"
		kubernetes = "-tags=kubernetes -parallel=4 -timeout=120m"
	)
	cgo := []string{"CGO_ENABLED=1"}
	return []*suite{
		{name: "unit", has: tagged(""), flags: "-short -timeout=20m", hermetic: true},
		{name: "seeds", has: func(t goTest) bool { return t.constraint == "" && t.seeded }, flags: "-timeout=30m", hermetic: true},
		{
			name: "race", flags: race, env: cgo, hermetic: true,
			has: func(t goTest) bool { return t.constraint == "" && t.concurrent && !t.slowWithRace() },
		},
		{
			name: "race-slow", flags: race, env: cgo, hermetic: true,
			has: func(t goTest) bool { return t.constraint == "" && t.concurrent && t.slowWithRace() },
		},
		{name: "static", commands: targets("lint", "compat", "cross")},
		{name: "sim", commands: targets("sim", "sim-breaks")},
		{name: "moves", has: listed(meshDir, firstMoves), flags: mesh, isolated: true},
		{
			name: "root", needs: "deps-prometheus", flags: "-tags=root -p=2 -timeout=30m", isolated: true,
			has: func(t goTest) bool { return t.constraint == "root" && t.dir != meshDir },
		},
		{
			name: "mesh", needs: "deps-checkpointctl deps-prometheus deps-chromium", flags: mesh, isolated: true,
			has: func(t goTest) bool {
				return t.constraint == "root" && t.dir == meshDir && !slices.Contains(firstMoves, t.function)
			},
		},
		{name: "strict", has: listed(meshDir, inStrictMeshes), flags: mesh, env: []string{"DROVER_TEST_TRUST=strict"}, isolated: true},
		{name: "long", has: tagged("root && long"), flags: "-tags=root,long -timeout=60m", isolated: true},
		{name: "matrix", has: tagged("root && matrix"), flags: "-tags=root,matrix -timeout=60m", isolated: true},
		{
			name: "observability", needs: "deps-chromium deps-journald", has: tagged("root && observability"),
			flags: "-tags=root,observability -p=1 -timeout=30m", isolated: true,
		},
		{name: "upgrade", has: tagged("upgrade"), flags: "-tags=upgrade -timeout=30m"},
		{
			name: "chart", needs: "deps-kubernetes deps-prometheus", flags: "-tags=kubernetes",
			has: func(t goTest) bool {
				return t.constraint == "kubernetes" && t.dir != kubernetesDir && t.dir != judgeDir
			},
		},
		{
			name: "judge", needs: "deps-kubernetes build", flags: "-tags=kubernetes -parallel=8 -timeout=90m",
			has: func(t goTest) bool { return t.constraint == "kubernetes" && t.dir == judgeDir },
		},
		{
			name: "kubernetes", needs: "lab-kubernetes", flags: kubernetes,
			has: func(t goTest) bool {
				return t.constraint == "kubernetes" && t.dir == kubernetesDir && !t.needsOneNetwork() && !t.needsOneServer()
			},
		},
		{
			name: "kubernetes-legacy", needs: "lab-kubernetes deps-containerd-1.7 deps-pod-network", has: listed(kubernetesDir, onLegacyClusters),
			flags: kubernetes + " -containerd=1.7 -proxy-mode=iptables -cni=flannel",
		},
		{
			name: "kubernetes-one-network", needs: "lab-kubernetes deps-pod-network", flags: kubernetes + " -one-network -cni=flannel",
			has: func(t goTest) bool {
				return t.needsOneNetwork() || t.dir == kubernetesDir && t.function == "TestSample"
			},
		},
		{name: "kubernetes-one-server", needs: "lab-kubernetes", flags: kubernetes + " -one-server", has: goTest.needsOneServer},
		{name: "demo", commands: targets("demo", "demo-kubernetes")},
		{name: "package", has: tagged("packaging"), flags: "-tags=packaging -timeout=45m"},
		{
			name: "hosts", needs: "deps-test-hosts build", flags: "-tags=hosts -timeout=170m",
			has: func(t goTest) bool {
				return t.constraint == "hosts" && !t.emulated() && t.function != onEmulatedNodes && !t.onARM64()
			},
		},
		{name: "arm64", needs: "deps-test-arm64", flags: "-tags=hosts -timeout=300m", has: goTest.onARM64},
		{
			name: "kubernetes-hosts", needs: "deps-kubernetes-hosts kubernetes", flags: "-tags=hosts -timeout=170m",
			has: func(t goTest) bool { return t.constraint == "hosts" && t.function == onEmulatedNodes },
		},
		{
			name: "power", has: func(t goTest) bool { return t.constraint == "root" && t.function == "TestPowerCuts" },
			flags: "-tags=root -timeout=90m", env: []string{"CUTS=" + cmp.Or(os.Getenv("CUTS"), "1000")}, isolated: true,
		},
		{name: "fuzz", commands: fuzzCommands(found)},
		{name: "crash", needs: "crash-program", commands: crashCommands()},
		{name: "kubernetes-faults", needs: "lab-kubernetes", commands: kubernetesFaultCommands()},
		{name: "life", needs: "crash-program", commands: lifeCommands()},
		{name: "soak", commands: []command{{"soak", "make soak MINUTES=10"}}},
	}
}

func tagged(constraint string) func(goTest) bool {
	return func(t goTest) bool { return t.constraint == constraint }
}

func listed(dir string, functions []string) func(goTest) bool {
	return func(t goTest) bool { return t.dir == dir && slices.Contains(functions, t.function) }
}

func targets(names ...string) (commands []command) {
	for _, name := range names {
		commands = append(commands, command{name, "make " + name})
	}
	return commands
}

// fuzzCommands fuzz one package each, for 5 seconds a target.
func fuzzCommands(found []goTest) (commands []command) {
	targets := 0
	for i, t := range found {
		if strings.HasPrefix(t.function, "Fuzz") {
			targets++
		}
		if last := i+1 == len(found) || found[i+1].dir != t.dir; last && targets > 0 {
			commands = append(commands, command{t.dir, fmt.Sprintf("configs/fuzz.sh %d '^%s/Fuzz'", 5*targets, t.dir)})
			targets = 0
		}
	}
	return commands
}

// crashCommands inject every fault at one point of a move each.
func crashCommands() (commands []command) {
	for _, point := range scenario.AllPoints() {
		commands = append(commands, command{point, fmt.Sprintf("build/crash -only '%s x' -logs build/crash-logs", point)})
	}
	return commands
}

// kubernetesFaultCommands divide all cases of TestFaults, so that they can be sharded and resumed. Each part starts a lab.
func kubernetesFaultCommands() (commands []command) {
	const parts = 48
	for part := 1; part <= parts; part++ {
		commands = append(commands, command{fmt.Sprint("part-", part), fmt.Sprintf(
			"${GO:-go} test -tags=kubernetes -vet=off -count=1 -v -timeout=0 ./%s -run='^TestFaults$' -all-faults -fault-part=%d/%d", kubernetesDir, part, parts)})
	}
	return commands
}

func lifeCommands() (commands []command) {
	for seed := 1; seed <= 12; seed++ {
		commands = append(commands, command{fmt.Sprint("seed-", seed), fmt.Sprint("build/crash -life 40 -logs build/life-logs -seed ", seed)})
	}
	return commands
}

// catalog returns the tests of the suites, in order. It fails if a Go test is in none of them.
func catalog(suites []*suite, found []goTest) (tests []test, err error) {
	placed := map[goTest]bool{}
	for _, s := range suites {
		for _, c := range s.commands {
			tests = append(tests, test{suite: s, name: c.name, script: c.script})
		}
		for _, t := range found {
			if s.has != nil && s.has(t) {
				tests, placed[t] = append(tests, test{suite: s, name: t.dir + "/" + t.function, goTest: t}), true
			}
		}
	}
	for _, t := range found {
		if !placed[t] && !t.emulated() {
			return nil, fmt.Errorf("%s/%s is in no suite, so nothing would run it: change its build constraint %q, or add a suite to test/internal/runner/suites.go",
				t.dir, t.function, t.constraint)
		}
	}
	return tests, nil
}
