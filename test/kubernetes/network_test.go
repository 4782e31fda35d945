//go:build kubernetes

package kubernetes

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/test/kubelab"

	"github.com/drover-mesh/drover/test/testapp"
)

// wired is a pod on ams with a connection of every kind.
type wired struct {
	*pod
	peers   map[string]*pod // by node
	service corev1.Service  // leads to the pod
	clients map[string]func() testapp.Result
}

// newWired starts the pod, with further fields of its spec.
func newWired(e *env, fields ...string) *wired {
	const manifest = `
---
{apiVersion: v1, kind: Pod, metadata: {name: %[1]s, labels: {app: %[1]s}}, spec: {nodeName: %[2]s, %[3]s containers: [{name: app, image: $IMAGE}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s}, spec: {type: NodePort, selector: {app: %[1]s}, ports: [{port: 7000}]}}`
	e.apply(east, fmt.Sprintf(manifest, "web", "ams", strings.Join(append(fields, "runtimeClassName: drover,"), ", "))+fmt.Sprintf(manifest, "ams", "ams", "")+fmt.Sprintf(manifest, "nyc", "nyc", "")+`
---
{apiVersion: v1, kind: Service, metadata: {name: local}, spec: {type: NodePort, externalTrafficPolicy: Local, selector: {app: web}, ports: [{port: 7000}]}}`)
	e.apply(west, fmt.Sprintf(manifest, "fra", "fra", ""))
	w := &wired{pod: e.pod(east, "web"), peers: map[string]*pod{}, clients: map[string]func() testapp.Result{}}
	for _, node := range []string{"ams", "nyc", "fra"} {
		w.peers[node] = e.pod(e.clusterOf(node), node)
	}
	w.service = w.serviceOf(east, "web")
	w.clients["from the pod to the outside"] = w.dial(e.serve("client"))
	w.clients["from the pod to itself, by its ClusterIP"] = w.dial(w.service.Spec.ClusterIP + ":7000")
	w.clients["to a NodePort with the policy Local"] = e.connect("client", w.nodePort("ams", w.serviceOf(east, "local")))
	for _, node := range []string{"ams", "nyc"} {
		w.clients["from a pod on "+node] = w.peers[node].dial(w.counter())
		w.clients["from a pod on "+node+" to the ClusterIP"] = w.peers[node].dial(w.service.Spec.ClusterIP + ":7000")
		w.clients["from "+node+" to the ClusterIP"] = e.connect(node, w.service.Spec.ClusterIP+":7000")
		w.clients["to the NodePort of "+node] = e.connect("client", w.nodePort(node, w.service))
		w.clients["from the pod to a Service on "+node] = w.dial(w.serviceOf(east, node).Spec.ClusterIP + ":7000")
		w.clients["from the pod to the node "+node] = w.dial(e.serve(node))
	}
	return w
}

func (w *wired) serviceOf(cluster, name string) (s corev1.Service) {
	w.e.get(cluster, "services/"+name, &s)
	return s
}

func (w *wired) nodePort(node string, s corev1.Service) string {
	return fmt.Sprint(w.e.address(node), ":", s.Spec.Ports[0].NodePort)
}

// check requires that all connections work, and names those that don't.
func (w *wired) check(when string) {
	w.e.t.Helper()
	before := map[string]int64{}
	for name, result := range w.clients {
		before[name] = result().Answers
	}
	w.e.within(30*time.Second, "all connections work "+when, func() error {
		var bad []string
		for name, result := range w.clients {
			if r := result(); r.Err() != nil || r.Answers < before[name]+2 {
				bad = append(bad, fmt.Sprintf("%s: %+v", name, r))
			}
		}
		if len(bad) > 0 {
			return fmt.Errorf("these hang or are broken:\n%s", strings.Join(bad, "\n"))
		}
		return nil
	})
}

func TestConnectionsLiveOn(t *testing.T) { connectionsLiveOn(newEnv(t)) }

func connectionsLiveOn(e *env) {
	t, w := e.t, newWired(e)
	m, err := w.tryMigrate("--to-node", "nyc")
	require.NoError(t, err, "%+v", m.Status)
	require.Contains(t, strings.Join(m.Status.Warnings, "\n"), "will keep passing through node ams")
	w.pod = e.moved(m)
	w.check("on another node")
	w.clients["to the NodePort of its second node"] = e.connect("client", w.nodePort("nyc", w.service))
	w.clients["from its second node to the outside"] = w.dial(e.serve("client"))

	w.pod = w.migrate("--to-cluster", west)
	w.check("in another cluster")
	w.clients["from west to a Service there"] = w.dial(w.serviceOf(west, "fra").Spec.ClusterIP + ":7000")
	w.clients["from west to the outside"] = w.dial(e.serve("client"))
	inEast := w.peers["nyc"]
	if *oneNetworkFlag { // that one's address now means a pod of west
		inEast = e.runPod("nyc", "movable")
	}
	w.clients["from west to a pod of east"] = w.dial(inEast.counter())
	w.clients["from a pod of west"] = w.peers["fra"].dial(w.counter())
	w.clients["new, to the ClusterIP of east"] = e.connect("nyc", w.service.Spec.ClusterIP+":7000")
	w.clients["new, to a NodePort of east"] = e.connect("client", w.nodePort("ams", w.service))

	w.pod = w.migrate("--to-cluster", east, "--to-node", "ams")
	w.check("back at home")
	require.Zero(t, w.restarts())
}

// The target has restored the pod, and has its connections, when the move is cancelled.
func TestConnectionsOutliveARollback(t *testing.T) {
	e := newExclusiveEnv(t)
	w := newWired(e)
	restored, activating := e.breakAt("fra", "target.gate"), e.breakAt("fra", "target.activate")
	name := w.startMigration("--to-cluster", west, "--handover", "committed")
	restored.await()
	e.kubectl(east, "delete", "migration", name, "--wait=false")
	w.check("after the rollback")
	restored.release()
	activating.release()
	e.kubectl(east, "wait", "--for=delete", "migration/"+name, "--timeout=90s")
	require.NotContains(t, w.exec("cat /proc/net/dev"), "parked")
	w.check("once the pod is detached")
}

// One failed probe would restart the pod, and preStop would tell it to shut down.
func TestTheKubeletNeverReachesAMovingPod(t *testing.T) {
	e := newExclusiveEnv(t)
	e.apply(east, `
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers:
    - name: app
      image: $IMAGE
      ports: [{name: http, containerPort: 8080}]
      startupProbe: {tcpSocket: {port: 7000}, periodSeconds: 1, failureThreshold: 60}
      livenessProbe: {httpGet: {path: /live, port: http}, periodSeconds: 1, timeoutSeconds: 3, failureThreshold: 1}
      readinessProbe: {tcpSocket: {port: 7000}, periodSeconds: 1, timeoutSeconds: 3, failureThreshold: 1}
      lifecycle: {preStop: {httpGet: {path: /stop, port: 8080}}}
`)
	source := e.pod(east, "web")
	boot, client := source.state().Boot, e.connect("ams", source.counter())
	frozen := e.breakAt("fra", "target.gate")
	name := source.startMigration("--to-cluster", west)
	frozen.await()
	began := time.Now()
	redirected := regexp.MustCompile(`dst=` + regexp.QuoteMeta(source.Status.PodIP) + ` sport=\d+ dport=8080 .*src=127\.0\.0\.1`)
	answered := func() int { return len(redirected.FindAllString(e.on("ams", "cat", "/proc/net/nf_conntrack"), -1)) }
	enough := answered() + 4 // the freeze outlasts the probe's timeout
	e.eventually("the agent answers probes", func() error {
		if n := answered(); n < enough {
			return fmt.Errorf("it has answered %d of %d", n, enough)
		}
		return nil
	})
	frozen.release()
	p := e.moved(e.finished(east, name))
	source.gone()

	var since []testapp.Request
	e.eventually("the target's kubelet probes the pod", func() error {
		since = slices.DeleteFunc(p.state().Requests, func(r testapp.Request) bool { return r.Time.Before(began) })
		if len(since) < 2 {
			return fmt.Errorf("it has got %d requests", len(since))
		}
		return nil
	})
	for _, r := range since {
		require.Equal(t, "/live", r.Path)
		require.True(t, strings.HasPrefix(r.From, e.address("fra")+":"), "a probe came from %s", r.From)
	}
	require.Equal(t, boot, p.state().Boot)
	require.Zero(t, p.restarts())
	require.NotContains(t, e.kubectl(east, "get", "events"), "Liveness probe failed")
	e.unbroken(client)
}

// The mesh's own Services and policies are for the pods of plain hosts, even if their selectors match a kubelet's pod.
func TestTheClusterKeepsItsOwnNetwork(t *testing.T) {
	e := newExclusiveEnv(t)
	require.NotEmpty(t, e.lab.PlainHosts())
	host := e.lab.PlainHosts()[0]
	const objects = `
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 7000}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}, policyTypes: [Ingress, Egress]}}`
	drover := func(verb string) {
		e.on("ams", "sh", "-ec", `printf '%s\n' --- "$2" | "$3" "$0" -n "$1" -f -`, verb, e.ns, objects, kubelab.NodeCLI)
	}
	drover("apply")
	defer drover("delete")

	w := newWired(e)
	w.pod = w.migrate("--to-node", "nyc")
	w.clients["new, from the plain host"] = e.connect(host, w.counter())
	w.clients["new, to the cluster's Service"] = e.connect("ams", w.service.Spec.ClusterIP+":7000")
	w.check("under the mesh's policy")

	const resolver, inventory = "169.254.1.53", "nft list tables; ip route show table all"
	require.NotContains(t, w.exec("cat /etc/resolv.conf"), resolver)
	for _, part := range []string{resolver, "drover-services"} {
		require.Contains(t, e.on(host, "sh", "-ec", inventory), part)
	}
	for _, node := range e.lab.Nodes() {
		require.NotRegexp(t, resolver+"|drover-(services|policy|egress)", e.on(node, "sh", "-ec", inventory), node)
	}
}
