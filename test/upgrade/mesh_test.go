//go:build upgrade

package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

const (
	// installed is where a site has its drover. Unlike /usr/bin, this directory is the site's own.
	installed = "/etc/drover/drover"
	// timeout bounds each command and each wait.
	timeout = 90 * time.Second
)

// binary is a build of drover.
type binary struct{ path, version string }

// build returns the binaries of a release and of this tree. The tests tell them apart by their versions.
func build(t *testing.T, release string) (old, current binary) {
	t.Helper()
	output := func(name string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0"), t.Output()
		out, err := cmd.Output()
		require.NoError(t, err, cmd.String())
		return strings.TrimSpace(string(out))
	}
	current = binary{filepath.Join(t.TempDir(), "drover"), "current"}
	output("go", "build", "-trimpath", "-ldflags=-s -w -X main.version="+current.version, "-o", current.path, "../../cmd/drover")
	return binary{output("./release.sh", release, "binary"), release}, current
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(text), &v), text)
	return v
}

// mesh is a lab in which each site has its own binary. Every command runs on a site, with the binary of that site.
type mesh struct {
	*lab.Lab
	t       *testing.T
	started time.Time
	members map[string]binary // what each node runs
}

// newMesh starts a lab of empty hosts. When the test ends, nothing of the lab may be left.
func newMesh(t *testing.T, sites int, tool binary, hosts map[string]lab.Host) *mesh {
	t.Helper()
	labName := testlab.Name("upgrade")
	before, err := lab.Snapshot(labName)
	require.NoError(t, err)
	l, err := lab.Up(t.Context(), lab.Options{
		Name: labName, Sites: sites, Hosts: hosts, Bare: true, Executable: tool.path, Conditions: wan.Conditions{Rate: 1e9, Delay: 2 * time.Millisecond},
		AgentCommand: []string{installed, "agent", "--config", "/etc/drover/agent.yaml"},
	}, func(string) {})
	require.NoError(t, err)
	m := &mesh{l, t, time.Now(), map[string]binary{}}
	t.Cleanup(func() {
		if t.Failed() {
			m.printLogs()
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		require.NoError(t, l.Down(ctx))
		leaks, err := before.Leaks(ctx)
		require.NoError(t, err)
		require.Empty(t, leaks)
	})
	return m
}

func (m *mesh) step(what string) {
	m.t.Helper()
	m.t.Logf("== %.0f s: %s", time.Since(m.started).Seconds(), what)
}

func (m *mesh) printLogs() {
	const most = 4000 // bytes
	for _, s := range m.Sites() {
		if text, err := os.ReadFile(m.AgentLog(s.Name)); err == nil {
			m.t.Logf("the end of the log of %s:\n%s", s.Name, text[max(0, len(text)-most):])
		}
	}
}

// install replaces the binary of a site as a package manager does: by a rename, while the old one still runs.
func (m *mesh) install(site string, b binary) {
	m.t.Helper()
	path, err := m.Path(site, installed)
	require.NoError(m.t, err)
	require.NoError(m.t, os.WriteFile(path+".new", read(m.t, b.path), 0o755))
	require.NoError(m.t, os.Rename(path+".new", path))
}

// try runs drover on a site, and returns its standard output, or an error with its standard error.
func (m *mesh) try(site string, stdin []byte, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := m.Exec(ctx, site, append([]string{installed}, args...)...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), nil
}

// feed runs drover on a site with that input, and requires that it succeeds.
func (m *mesh) feed(site string, stdin []byte, args ...string) string {
	m.t.Helper()
	out, err := m.try(site, stdin, args...)
	require.NoError(m.t, err, "drover %v on %s", args, site)
	return out
}

func (m *mesh) run(site string, args ...string) string {
	m.t.Helper()
	return m.feed(site, nil, args...)
}

// invite creates a token on a node, and returns the arguments that join with it.
func (m *mesh) invite(on string, flags ...string) []string {
	m.t.Helper()
	token := decode[struct{ Token, Address string }](m.t, m.run(on, append([]string{"mesh", "token", "create", "-o", "json"}, flags...)...))
	return []string{"mesh", "join", token.Token + "@" + token.Address}
}

// add installs a binary on an empty host, runs the command that makes the host a node, and starts its agent.
func (m *mesh) add(site string, b binary, command ...string) {
	m.t.Helper()
	m.install(site, b)
	m.run(site, command...)
	m.start(site, b)
}

// replace upgrades or downgrades a node as docs/operate/upgrade.md says.
func (m *mesh) replace(site string, b binary) {
	m.t.Helper()
	m.install(site, b)
	require.NoError(m.t, m.StopAgent(m.t.Context(), site))
	m.start(site, b)
}

// start starts an agent, and waits until every node has a leader and sees every node alive with the right version.
func (m *mesh) start(site string, b binary) {
	m.t.Helper()
	require.NoError(m.t, m.StartAgent(m.t.Context(), site))
	m.members[site] = b
	want := map[string]string{}
	for name, b := range m.members {
		want[name] = string(api.NodeAlive) + " " + b.version
	}
	m.await(func(t *assert.CollectT, client *api.Client, status api.Status) {
		nodes, err := client.ListNodes(m.t.Context())
		require.NoError(t, err)
		seen := map[string]string{}
		for _, n := range nodes {
			version, _, _ := strings.Cut(n.Version, "+level.") // the release shows how a newer node advertises its level
			seen[n.Name] = string(n.State) + " " + version
		}
		require.Equal(t, want, seen, "as %s sees them", status.Node)
	})
	m.t.Logf("%s runs %s", site, b.version)
}

// await waits until every node has a leader and passes the check.
func (m *mesh) await(check func(*assert.CollectT, *api.Client, api.Status)) {
	m.t.Helper()
	for site := range m.members {
		socket, err := m.Socket(site)
		require.NoError(m.t, err)
		client := api.NewClient(socket)
		require.EventuallyWithT(m.t, func(t *assert.CollectT) {
			status, err := client.GetStatus(m.t.Context())
			require.NoError(t, err)
			require.NotEmpty(t, status.Leader, "%s has no leader", site)
			check(t, client, status)
		}, timeout, 50*time.Millisecond, "as %s sees it", site)
		client.Close()
	}
}

// awaitPod waits until the pod passes the check on every node.
func (m *mesh) awaitPod(name string, check func(*assert.CollectT, api.Pod)) {
	m.t.Helper()
	m.await(func(t *assert.CollectT, node *api.Client, _ api.Status) {
		pod, err := node.GetPod(m.t.Context(), name)
		require.NoError(t, err)
		check(t, pod)
	})
}

// awaitRunning waits until every node agrees that the pod runs on a site, and does not move.
func (m *mesh) awaitRunning(name, site string) {
	m.t.Helper()
	m.awaitPod(name, func(t *assert.CollectT, pod api.Pod) {
		require.Equal(t, []string{site, string(api.PodRunning), ""}, []string{pod.Node, string(pod.Phase), pod.Migration})
	})
}

// requireNoCrash requires that no agent has ended by itself, as one does at a Raft command that it doesn't know.
func (m *mesh) requireNoCrash() {
	m.t.Helper()
	for site := range m.members {
		status, err := m.Agent(m.t.Context(), site)
		require.NoError(m.t, err)
		require.True(m.t, status.Running, "%s: %s", site, status.LastExit)
		require.Zero(m.t, status.Restarts, "%s: %s", site, status.LastExit)
	}
}
