//go:build kubernetes

package kubernetes

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/test/kubelab"
)

// nodeInventory lists what a move could leave on a node. Copied claims are left out: they hold users' data and stay on purpose.
const nodeInventory = `
set -e -o pipefail
sed 's/^/mount: /' /proc/1/mountinfo
ip route show table all | sed 's/^/route: /'
ip rule | sed 's/^/rule: /'
# The counters of traffic expire by themselves. kube-proxy empties a chain, and deletes it only when another Service changes.
nft list ruleset | sed '/^table inet drover-traffic/,/^}/d; /^table ip kube-proxy/,/^}/{/^\tchain /d}; s/^/nft: /'
find /var/lib/drover /run/drover -ignore_readdir_race -maxdepth 4 -path /var/lib/drover/kubelet/claims -prune -o -printf 'file: %p\n'
find /sys/fs/cgroup -ignore_readdir_race -type d -name 'pod*' -prune -printf 'cgroup: %p\n'
` + kubelab.NodeCLI + ` get pods | sed 's/^/pod of the mesh: /'
`

// trace notes a UID, name or address that must be gone from all nodes once the test's pods are.
func (e *env) trace(text string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if text != "" && !slices.Contains(e.traces, text) {
		e.traces = append(e.traces, text)
	}
}

// cleanUp deletes the namespace, and fails the test if anything of its pods and moves stays.
func (e *env) cleanUp() {
	failed := e.t.Failed()
	if failed {
		e.showLogs()
	}
	for _, c := range e.clusters() {
		var migrations v1alpha1.MigrationList
		if e.tryGet(c, v1alpha1.GroupVersion().String()+":migrations", &migrations) == nil {
			for _, m := range migrations.Items {
				e.trace(string(m.UID))
			}
		}
		e.kubectl(c, "delete", "namespace", e.ns, "--wait=false", "--ignore-not-found")
		e.kubectl(c, "delete", "pods", "--all", "--wait=false", "--grace-period=1")
	}
	if failed {
		return
	}
	defer func() {
		if e.t.Failed() {
			e.showLogs()
		}
	}()
	for _, c := range e.clusters() {
		// A pod that has used its token is held for about a minute.
		e.within(2*time.Minute, "the test's pods are gone from "+c, func() error {
			var pods corev1.PodList
			if err := e.tryGet(c, "pods", &pods); err != nil || len(pods.Items) == 0 {
				return err
			}
			return fmt.Errorf("%s is still there, with the finalizers %q", pods.Items[0].Name, pods.Items[0].Finalizers)
		})
	}
	for _, c := range e.clusters() {
		e.eventually("nothing is left in "+c, func() error { return e.clusterLeaks(c) })
	}
	for _, node := range e.lab.Nodes() {
		e.eventually("nothing is left on "+node, func() error {
			found, err := e.tracesOn(node)
			return errors.Join(err, leaked(found))
		})
	}
}

// requireOnly requires that the move leaves no Pod but p, which may be nil, and no Reservation.
func (e *env) requireOnly(p *pod) {
	for _, cluster := range e.clusters() {
		e.eventually("no other Pod and no Reservation is left in "+cluster, func() error {
			var pods, reservations corev1.PodList // only their metadata is read
			if err := e.tryGet(cluster, "pods", &pods); err != nil {
				return err
			}
			if err := e.tryGet(cluster, v1alpha1.GroupVersion().String()+":reservations", &reservations); err != nil {
				return err
			}
			var left []string
			for _, item := range slices.Concat(pods.Items, reservations.Items) {
				if p == nil || item.UID != p.UID {
					left = append(left, item.Name)
				}
			}
			return leaked(left)
		})
	}
}

// withTraces returns the lines that mention the test's namespace or one of its traces.
func (e *env) withTraces(text string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	pattern := e.ns
	for _, trace := range e.traces {
		pattern += "|" + regexp.QuoteMeta(trace)
	}
	// No digit may follow, or 10.244.1.2 would match 10.244.1.20.
	traces := regexp.MustCompile(`(` + pattern + `)(\D|$)`)
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return !traces.MatchString(line) })
}

func (e *env) tracesOn(node string) ([]string, error) {
	inventory, err := e.tryOn(node, "bash", "-c", nodeInventory)
	return e.withTraces(inventory), err
}

// clusterLeaks looks at the objects that don't go with a namespace.
func (e *env) clusterLeaks(cluster string) error {
	var found []string
	for _, path := range []string{
		"/api/v1/namespaces/" + kubelab.Namespace + "/secrets",
		"/api/v1/namespaces/" + kubelab.Namespace + "/configmaps",
		"/apis/" + v1alpha1.GroupVersion().String() + "/reservations",
	} {
		var list struct {
			Items []struct {
				Metadata struct {
					Name                string
					Labels, Annotations map[string]string
				}
			}
		}
		if err := e.tryGet(cluster, path, &list); err != nil && !errors.Is(err, kubelab.ErrNotFound) {
			return err
		}
		for _, item := range list.Items {
			found = append(found, e.withTraces(fmt.Sprint(path, " ", item.Metadata))...)
		}
	}
	return leaked(found)
}

func leaked(found []string) error {
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("left behind:\n%s", strings.Join(found[:min(len(found), 20)], "\n"))
}

// showLogs prints what explains a failure.
func (e *env) showLogs() {
	for _, c := range e.clusters() {
		objects, err := e.tryKubectl(c, "get", "pods,events", "--output=wide")
		e.t.Logf("pods and events in %s:\n%s%v", c, objects, err)
	}
	for _, node := range e.lab.Nodes() {
		e.t.Logf("drover on %s:\n%s", node, e.lab.Log(node, kubelab.Agent, 40))
		lines := strings.Split(e.lab.Log(node, kubelab.Kubelet, 5000), "\n")
		lines = slices.DeleteFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "E") || !strings.Contains(line, e.ns) })
		e.t.Logf("errors of the kubelet on %s:\n%s", node, strings.Join(lines[max(0, len(lines)-10):], "\n"))
	}
}
