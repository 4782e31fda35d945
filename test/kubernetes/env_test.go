//go:build kubernetes

package kubernetes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/drill"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/test/kubelab"
)

const (
	east, west = "east", "west"
	// waitTimeout limits each wait, and commandTimeout each command.
	waitTimeout    = 90 * time.Second
	commandTimeout = 5 * time.Minute
)

// env is one test's view of the lab. It has a namespace of the same name in each cluster, which accepts pods from the others.
// Methods fail the test on an error, unless their name begins with "try".
type env struct {
	t   *testing.T
	lab *kubelab.Lab
	ns  string

	mu     sync.Mutex
	traces []string // what must not be found on any node after the test
}

// newEnv is for tests that stay within their namespace. They run in parallel.
func newEnv(t *testing.T) *env {
	t.Parallel()
	return newExclusiveEnv(t)
}

// newExclusiveEnv is for tests that disturb nodes or agents. They run alone, and must leave the lab as they found it.
func newExclusiveEnv(t *testing.T) *env {
	t.Helper()
	name := regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(strings.TrimPrefix(t.Name(), "Test")), "")
	e := &env{t: t, lab: suite.lab, ns: fmt.Sprintf("%.16s-%.5s", name, strings.ToLower(rand.Text()))}
	t.Cleanup(e.cleanUp)
	for _, c := range e.clusters() {
		others := slices.DeleteFunc(e.clusters(), func(other string) bool { return other == c })
		e.apply(c, fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: $NAMESPACE, annotations: {%s: %q}}}", annotation.AcceptFrom, strings.Join(others, ",")))
	}
	for _, c := range e.clusters() {
		e.eventually("the default ServiceAccount exists", func() error { return e.tryGet(c, "serviceaccounts/default", new(struct{})) })
	}
	return e
}

func (e *env) clusters() (names []string) {
	for _, c := range e.lab.Clusters() {
		names = append(names, c.Name)
	}
	return names
}

// clusterOf returns the cluster of a node.
func (e *env) clusterOf(node string) string {
	e.t.Helper()
	clusters := e.lab.Clusters()
	i := slices.IndexFunc(clusters, func(c kubelab.Cluster) bool { return slices.Contains(c.Nodes, node) })
	require.GreaterOrEqual(e.t, i, 0, "the lab has no node %s", node)
	return clusters[i].Name
}

// address returns the address of a site.
func (e *env) address(site string) string {
	e.t.Helper()
	s, err := e.lab.Site(site)
	require.NoError(e.t, err)
	return s.Address.String()
}

// ctx is for one command. Unlike the test's context, it also works in a cleanup.
func (e *env) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	e.t.Cleanup(cancel)
	return ctx
}

// apply applies YAML in the test's namespace. $IMAGE stands for the test image, and $NAMESPACE for the namespace.
func (e *env) apply(cluster, manifest string) {
	e.t.Helper()
	require.NoError(e.t, e.tryApply(cluster, manifest))
}

func (e *env) tryApply(cluster, manifest string) error {
	manifest = strings.NewReplacer("$IMAGE", suite.image, "$NAMESPACE", e.ns).Replace(manifest)
	// Without the separator, kubectl takes YAML that begins with a brace for JSON.
	return e.lab.Apply(e.ctx(), cluster, "---\n"+manifest, "--namespace", e.ns)
}

// kubectl runs kubectl or its drover plugin, in the test's namespace unless args name another, and returns its standard output.
func (e *env) kubectl(cluster string, args ...string) string {
	e.t.Helper()
	out, err := e.tryKubectl(cluster, args...)
	require.NoError(e.t, err, out)
	return out
}

// tryKubectl's error holds the standard error, and wraps an [*exec.ExitError].
func (e *env) tryKubectl(cluster string, args ...string) (string, error) {
	return e.lab.Kubectl(e.ctx(), cluster, e.namespaced(args)...)
}

// namespaced puts the flag after the first argument, because kubectl accepts none before the name of a plugin.
func (e *env) namespaced(args []string) []string {
	return slices.Insert(slices.Clone(args), 1, "--namespace="+e.ns)
}

// get decodes an object or a list. It is much cheaper than kubectl. The resource is in the test's namespace, as in "pods/web",
// "pods?labelSelector=app=web", "apps/v1:deployments/web" and "drover.dev/v1alpha1:migrations", or else an absolute path.
func (e *env) get(cluster, resource string, into any) {
	e.t.Helper()
	require.NoError(e.t, e.tryGet(cluster, resource, into))
}

// tryGet's error wraps [kubelab.ErrNotFound] if there is no such object.
func (e *env) tryGet(cluster, resource string, into any) error {
	path := resource
	if group, rest, ok := strings.Cut(resource, ":"); ok && resource[0] != '/' {
		path = "/apis/" + group + "/namespaces/" + e.ns + "/" + rest
	} else if resource[0] != '/' {
		path = "/api/v1/namespaces/" + e.ns + "/" + resource
	}
	text, err := e.lab.Get(e.ctx(), cluster, path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// eventually waits until check returns nil.
func (e *env) eventually(what string, check func() error) {
	e.t.Helper()
	e.within(waitTimeout, what, check)
}

func (e *env) within(timeout time.Duration, what string, check func() error) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	require.NoError(e.t, kubelab.Retry(ctx, check), "waiting until %s", what)
}

// on runs a command in a site, and returns its standard output.
func (e *env) on(site string, argv ...string) string {
	e.t.Helper()
	out, err := e.tryOn(site, argv...)
	require.NoError(e.t, err, out)
	return out
}

func (e *env) tryOn(site string, argv ...string) (string, error) {
	return e.lab.On(e.ctx(), site, argv...)
}

// restart restarts services of a node, such as [kubelab.Kubelet]. It does not wait until they serve.
func (e *env) restart(node string, services ...string) {
	e.t.Helper()
	require.NoError(e.t, e.lab.Systemctl(e.ctx(), node, "restart", services...))
}

// stop stops a service until the returned function is called, or the test ends.
func (e *env) stop(node, service string) (start func()) {
	e.t.Helper()
	start = func() {
		require.NoError(e.t, e.lab.Systemctl(e.ctx(), node, "start", service))
		e.eventually("the API server is ready", func() error { _, err := e.lab.Get(e.ctx(), e.clusterOf(node), "/readyz"); return err })
	}
	e.t.Cleanup(start)
	require.NoError(e.t, e.lab.Systemctl(e.ctx(), node, "stop", service))
	return start
}

// agentPID returns the PID of a node's agent, as the node sees it.
func (e *env) agentPID(node string) (pid string) {
	e.t.Helper()
	proc, err := e.lab.Path(node, "/proc")
	require.NoError(e.t, err)
	e.eventually("the agent of "+node+" runs", func() error {
		paths, _ := filepath.Glob(proc + "/[0-9]*/cmdline")
		for _, path := range paths {
			text, _ := os.ReadFile(path)
			if args := strings.Split(string(text), "\x00"); len(args) > 1 && filepath.Base(args[0]) == "drover-node" && args[1] == "agent" {
				pid = filepath.Base(filepath.Dir(path))
				return nil
			}
		}
		return os.ErrNotExist
	})
	return pid
}

// signalAgent sends a signal, such as "KILL", to a node's agent. Its pod restarts an agent that has died.
func (e *env) signalAgent(node, signal string) {
	e.t.Helper()
	e.on(node, "sh", "-c", "kill -"+signal+" "+e.agentPID(node))
}

// awaitAgents waits until all agents answer and their pods are ready.
func (e *env) awaitAgents() {
	e.t.Helper()
	for _, node := range e.lab.Nodes() {
		e.eventually("the agent of "+node+" answers", func() error { _, err := e.tryOn(node, kubelab.NodeCLI, "status"); return err })
	}
	for _, c := range e.clusters() {
		require.NoError(e.t, e.lab.AwaitAgents(e.ctx(), c))
	}
}

// breakpoint holds an agent at a point of a move, see package drill. It affects every move, so it needs an exclusive test.
type breakpoint struct {
	e    *env
	path string
}

// breakAt arms a point, such as "source.dumped", until it is released or the test ends.
func (e *env) breakAt(node, point string) breakpoint {
	e.t.Helper()
	b := breakpoint{e, filepath.Join(e.lab.DrillDir(node), point)}
	e.t.Cleanup(b.release)
	require.NoError(e.t, os.WriteFile(b.path, nil, 0o600))
	return b
}

// await waits until the agent has reached the point.
func (b breakpoint) await() {
	b.e.t.Helper()
	b.e.eventually("the agent reaches "+filepath.Base(b.path), func() error { _, err := os.Stat(b.path + drill.Suffix); return err })
}

func (b breakpoint) release() {
	os.Remove(b.path)
	os.Remove(b.path + drill.Suffix)
}
