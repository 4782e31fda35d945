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
sed 's/^/mount: /' /proc/1/mountinfo
ip route show table all | sed 's/^/route: /'
ip rule | sed 's/^/rule: /'
nft list ruleset | sed 's/^/nft: /'
ls /run/netns | sed 's/^/network namespace: /'
find /var/lib/drover /run/drover -maxdepth 4 -path /var/lib/drover/kubelet/claims -prune -o -printf 'file: %p\n'
find /sys/fs/cgroup -type d -name 'pod*' -prune -printf 'cgroup: %p\n'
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
	e.trace(e.ns)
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
	quoted := make([]string, len(e.traces))
	for i, trace := range e.traces {
		quoted[i] = regexp.QuoteMeta(trace)
	}
	traces := regexp.MustCompile(`(?m)^.*\b(` + strings.Join(quoted, "|") + `)\b.*$`)
	for _, c := range e.clusters() {
		e.eventually("nothing is left in "+c, func() error { return e.clusterLeaks(c, traces) })
	}
	for _, node := range e.lab.Nodes() {
		e.eventually("nothing is left on "+node, func() error {
			inventory, err := e.tryOn(node, "sh", "-c", nodeInventory)
			return errors.Join(err, leaked(traces.FindAllString(inventory, 20)))
		})
	}
}

// clusterLeaks looks at the objects that don't go with a namespace.
func (e *env) clusterLeaks(cluster string, traces *regexp.Regexp) error {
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
			found = append(found, traces.FindAllString(fmt.Sprint(path, " ", item.Metadata), 1)...)
		}
	}
	return leaked(found)
}

func leaked(found []string) error {
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("left behind:\n%s", strings.Join(found, "\n"))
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
