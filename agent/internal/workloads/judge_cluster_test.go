//go:build kubernetes

package workloads

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
)

// startControlPlane returns a cluster without a kubelet, and without the controller that would miss the nodes' heartbeats.
func startControlPlane(t *testing.T) *kubelab.Lab {
	drover, err := filepath.Abs("../../../bin/drover")
	require.NoError(t, err)
	options := lab.Options{Name: fmt.Sprintf("test-pid-%d-judge", os.Getpid()), Sites: 1, Bare: true, Executable: drover}
	l, err := kubelab.Up(t.Context(), kubelab.Options{Lab: options}, func(string) {})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Down(context.WithoutCancel(t.Context()))) })
	node := l.Nodes()[0]
	_, err = l.On(t.Context(), node, "sed", "-i", "s/-cronjob/-nodelifecycle,-namespace,-endpoint,&/", "/etc/kubernetes/services/"+kubelab.ControllerManager)
	require.NoError(t, err)
	require.NoError(t, l.Systemctl(t.Context(), node, "stop", kubelab.Kubelet, kubelab.Proxy))
	require.NoError(t, l.Systemctl(t.Context(), node, "restart", kubelab.ControllerManager))
	return l
}

// clusterSide has a namespace and nodes of its own.
type clusterSide struct {
	t                  *testing.T
	lab                *kubelab.Lab
	scenario           *scenario
	namespace, objects string // paths
	pods               []corev1.Pod
	applied            bool
	addresses          int
}

func newClusterSide(t *testing.T, l *kubelab.Lab, s *scenario) *clusterSide {
	c := &clusterSide{t: t, lab: l, scenario: s, namespace: "/api/v1/namespaces/" + s.name}
	c.objects = fmt.Sprintf("/apis/%s/v1/namespaces/%s/%ss", map[bool]string{false: "apps", true: "batch"}[s.kind == state.ObjectJob], s.name, strings.ToLower(string(s.kind)))
	c.send(http.MethodPost, "/api/v1/namespaces", "{metadata: {name: "+s.name+"}}")
	c.send(http.MethodPost, c.namespace+"/services", judgedService)
	for node, site := range s.sites {
		c.send(http.MethodPost, "/api/v1/nodes", fmt.Sprintf(`{metadata: {name: %s, labels: {kubernetes.io/hostname: %[1]s, topology.kubernetes.io/zone: %s, scenario: %s}},
			status: {capacity: {cpu: 64, memory: 256Gi, pods: 110}, conditions: [{type: Ready, status: "True"}]}}`, node, site, s.name))
		c.setNode(node, "back")
	}
	t.Cleanup(func() {
		for _, path := range []string{c.objects, c.namespace + "/services", c.namespace + "/pods?gracePeriodSeconds=0", "/api/v1/nodes?labelSelector=scenario=" + s.name} {
			c.send(http.MethodDelete, path, "")
		}
	})
	return c
}

func (c *clusterSide) send(method, path, content string) (data []byte) {
	var err error
	if content != "" {
		data, err = yaml.YAMLToJSON([]byte(content))
		require.NoError(c.t, err)
	}
	data, err = c.lab.Request(context.WithoutCancel(c.t.Context()), c.lab.Clusters()[0].Name, method, path, data)
	require.NoError(c.t, err)
	return data
}

func (c *clusterSide) get(path string, into any) {
	require.NoError(c.t, json.Unmarshal(c.send(http.MethodGet, path, ""), into))
}

func (c *clusterSide) apply(manifest string) {
	if !c.applied {
		c.send(http.MethodPost, c.objects, manifest)
		c.applied = true
		return
	}
	if c.scenario.kind == state.ObjectDeployment {
		task.Sleep(c.t.Context(), time.Second) // ReplicaSets are ordered by their creation, in seconds
	}
	c.send(http.MethodPatch, c.objects+"/web", manifest)
}

func (c *clusterSide) change(p judged, to string) {
	path, long := c.namespace+"/pods/"+p.name, time.Now().Add(-2*time.Hour).UTC().Format(time.RFC3339)
	phase, ready, since, ended := "Running", "False", time.Now().UTC().Format(time.RFC3339), ""
	switch to {
	case warm:
		ready = "True"
	case available:
		ready, since = "True", long
	case gone:
		if c.scenario.kind == state.ObjectJob {
			c.change(p, Failed)
		}
		c.send(http.MethodDelete, path+"?gracePeriodSeconds=0", "")
		return
	case Succeeded, Failed: // long ago, which skips the back-off
		phase, ended = to, fmt.Sprintf("containerStatuses: [{name: main, state: {terminated: {finishedAt: %q}}}]", long)
	}
	c.addresses++
	c.send(http.MethodPatch, path+"/status", fmt.Sprintf("{status: {podIP: 10.1.0.%d, podIPs: null, phase: %s, conditions: [{type: Ready, status: %q, lastTransitionTime: %q}], %s}}",
		c.addresses, phase, ready, since, ended))
}

// setNode does what the node lifecycle controller would.
func (c *clusterSide) setNode(node, to string) {
	const taint = "{key: node.kubernetes.io/unreachable, effect: "
	taints := map[string]string{"unreachable": taint + "NoSchedule}", "lost": taint + "NoSchedule}, " + taint + "NoExecute}"}[to]
	c.send(http.MethodPatch, "/api/v1/nodes/"+node, "{spec: {taints: ["+taints+"]}}")
	for _, p := range c.pods {
		if to == "unreachable" && p.Spec.NodeName == node && p.Status.Phase == corev1.PodRunning {
			c.change(judged{name: p.Name}, unready)
		}
		if to == "back" && p.Spec.NodeName == node && c.scenario.kind == state.ObjectStatefulSet { // so that both sides have it unready
			c.change(judged{name: p.Name}, gone)
		}
	}
	if to == "lost" {
		task.Sleep(c.t.Context(), 2*time.Second) // no status shows that the controllers have seen the evictions
	}
}

func (c *clusterSide) age() {
	for _, p := range c.pods {
		if c.stateOf(p) == warm {
			c.change(judged{name: p.Name}, available)
		}
	}
}

func (c *clusterSide) stateOf(p corev1.Pod) string {
	i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue })
	switch {
	case p.DeletionTimestamp != nil:
		return terminating
	case p.Status.Phase == Succeeded, p.Status.Phase == Failed:
		return string(p.Status.Phase)
	case i < 0:
		return unready
	case time.Since(p.Status.Conditions[i].LastTransitionTime.Time).Seconds() < float64(c.scenario.minReady):
		return warm
	}
	return available
}

// await returns the pods once the controllers have seen them and done accepts them, or after a minute.
func (c *clusterSide) await(done func(pods podSet, unchanged time.Duration) bool) (pods podSet) {
	last, changed := "?", time.Now()
	for begun := changed; time.Since(begun) < time.Minute && task.Sleep(c.t.Context(), 150*time.Millisecond+time.Since(changed)/4); {
		if pods = c.list(); pods.String() != last {
			last, changed = pods.String(), time.Now()
		} else if done(pods, time.Since(changed)) && c.caughtUp(pods) {
			break
		}
	}
	return pods
}

func (c *clusterSide) caughtUp(pods podSet) bool {
	var o struct {
		Metadata struct{ Generation int }
		Status   struct{ ObservedGeneration, AvailableReplicas, NumberAvailable, Ready int }
	}
	c.get(c.objects+"/web", &o)
	s, up := o.Status, len(pods.in(available))
	evicting := c.scenario.event == "lost" && c.scenario.kind != state.ObjectDaemonSet &&
		slices.ContainsFunc(c.pods, func(p corev1.Pod) bool { return p.Spec.NodeName == c.scenario.away[1] && p.DeletionTimestamp == nil })
	switch {
	case len(pods.on("")) > 0, evicting:
		return false
	case c.scenario.kind == state.ObjectJob:
		return s.Ready == up && !slices.ContainsFunc(c.pods, func(p corev1.Pod) bool { return len(p.Finalizers) > 0 && len(p.Status.ContainerStatuses) > 0 })
	case c.scenario.kind != state.ObjectDeployment && len(pods.in(terminating)) > 0: // the others count such pods too
		return s.ObservedGeneration == o.Metadata.Generation
	}
	return s.ObservedGeneration == o.Metadata.Generation && s.AvailableReplicas+s.NumberAvailable == up
}

func (c *clusterSide) list() (all podSet) {
	var pods corev1.PodList
	var endpoints discoveryv1.EndpointSliceList
	c.get(c.namespace+"/pods", &pods)
	c.get("/apis/discovery.k8s.io/v1/namespaces/"+c.scenario.name+"/endpointslices", &endpoints)
	listed := map[string]bool{}
	for _, slice := range endpoints.Items {
		for _, e := range slice.Endpoints {
			listed[e.TargetRef.Name] = *e.Conditions.Ready
		}
	}
	c.pods = pods.Items
	for _, p := range c.pods {
		if node := p.Spec.NodeName; node == "" || node != c.scenario.away[1] || listed[p.Name] {
			all = append(all, judged{p.Name, node, "", p.Spec.Containers[0].Image, c.stateOf(p), listed[p.Name]})
		}
	}
	return c.scenario.identify(all)
}
