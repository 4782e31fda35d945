//go:build kubernetes

package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/testapp"
)

// In these tests both clusters have the pod network 10.244.0.0/16, and ams and fra the same part of it. The movable pods of east are in
// 10.246.0.0/16, and those of west in 10.247.0.0/16. The tests run alone, because an address does not tell whose trace it is.

// runFixedPod starts a pod without the RuntimeClass.
func (e *env) runFixedPod(node, name string) *pod {
	e.t.Helper()
	e.apply(e.clusterOf(node), fmt.Sprintf(
		"{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {app: %[1]s}}, spec: {nodeName: %s, containers: [{name: app, image: $IMAGE}]}}", name, node))
	return e.pod(e.clusterOf(node), name)
}

func TestOneNetworkKeepsConnections(t *testing.T) { connectionsLiveOn(newExclusiveEnv(t)) }

func TestOneNetworkGivesAddressesToMovablePodsOnly(t *testing.T) {
	e := newExclusiveEnv(t)
	web, near, far, fixed := e.runPod("ams", "web"), e.runPod("ams", "near"), e.runPod("nyc", "far"), e.runFixedPod("ams", "fixed")
	e.apply(east, `{apiVersion: v1, kind: Pod, metadata: {name: port}, spec: {
  runtimeClassName: drover, nodeName: nyc, containers: [{name: app, image: $IMAGE, ports: [{containerPort: 7000, hostPort: 7000}]}]}}`)
	for p, want := range map[*pod]string{web: "10.246.", e.runPod("fra", "other"): "10.247.", fixed: "10.244.", e.pod(east, "port"): "10.244."} {
		require.True(t, strings.HasPrefix(p.Status.PodIP, want), "%s has %s", p.Name, p.Status.PodIP)
		require.Equal(t, p.Status.PodIP+"\n", p.exec("ip -4 -o address show dev eth0 | awk -F '[ /]+' '{print $4}'"))
	}
	require.Contains(t, far.exec("nslookup kubernetes.default.svc.cluster.local"), "10.96.0.1")
	clients := []func() testapp.Result{
		near.dial(web.counter()), far.dial(web.counter()), web.dial(far.counter()), web.dial(fixed.counter()), e.connect("client", e.address("nyc")+":7000"),
	}

	m, err := web.tryMigrate("--to-cluster", west)
	require.NoError(t, err, "%+v", m.Status)
	require.Contains(t, strings.Join(m.Status.Warnings, "\n"), "has connected to "+fixed.counter()+", in a network that cluster west has too")
	require.Equal(t, web.Status.PodIP, e.moved(m).Status.PodIP)
	e.unbroken(clients...)
}

func TestOneNetworkLosesNoShortConnection(t *testing.T) {
	e := newExclusiveEnv(t)
	w := newWired(e)
	clients := []*pod{w.peers["ams"], w.peers["nyc"]}
	for _, p := range clients {
		p.do("redial?to=" + w.counter())
		p.do("redial?to=" + w.service.Spec.ClusterIP + ":7000")
	}
	for _, to := range []string{"fra", "nyc", "fra"} {
		frozen := e.breakAt(to, "target.gate")
		name := w.startMigration("--to-cluster", e.clusterOf(to), "--to-node", to)
		frozen.await()
		e.eventually("a client repeats its SYN", func() error {
			_, err := e.tryKubectl(east, "exec", "nyc", "--", "awk", `$4 == "02" && $7 != "00000000" {found = 1} END {exit !found}`, "/proc/net/tcp")
			return err
		})
		frozen.release()
		w.pod = e.moved(e.finished(w.cluster, name))
		w.check("on " + to)
	}
	start := e.stop("ams", kubelab.ControllerManager) // so that it is late to list the pod again
	w.pod = w.migrate("--to-cluster", east, "--to-node", "ams")
	start()
	w.check("back at home")
	for _, p := range clients {
		e.eventually("the last connections end", func() error { _, err := p.tryHTTP("/do/redial"); return err })
		result := p.state().Redialed
		require.NoError(t, result.Err(), p.Name)
		require.Positive(t, result.Answers)
	}
}

func TestOneNetworkPoliciesTellTwinsApart(t *testing.T) {
	e := newExclusiveEnv(t)
	web, home, local := e.runPod("ams", "web"), e.runFixedPod("ams", "home"), e.runFixedPod("fra", "local")
	web = web.migrate("--to-cluster", west)
	for network, admitted := range map[string]*pod{"10.244.0.0/16": local, "10.246.0.0/16": home} {
		e.apply(west, "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: in}, spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: "+network+"}}]}]}}")
		home.reaches(web.counter(), admitted == home)
		local.reaches(web.counter(), admitted == local)
	}
}

// A reboot takes the routes and rules that movable pods need. The node must not wait for the mesh to set them again.
func TestOneNetworkNeedsNoQuorum(t *testing.T) {
	e := newExclusiveEnv(t)
	fixed := e.runFixedPod("ams", "fixed")
	t.Cleanup(e.awaitAgents)
	for _, node := range []string{"ams", "fra"} {
		t.Cleanup(func() { e.signalAgent(node, "CONT") })
		e.signalAgent(node, "STOP")
	}
	e.signalAgent("nyc", "STOP")
	e.on("nyc", "sh", "-ec", "ip link delete drover-vx; nft delete table ip drover-clusters")
	web := e.runPod("nyc", "web")
	fixed.reaches(web.counter(), false)
	e.signalAgent("nyc", "KILL")
	fixed.reaches(web.counter(), true)
	web.reaches(e.serve("client"), true)
}

// Its pods keep the CNI's addresses, so the advice must not be to pass the test move.
func TestOneNetworkNamesTheSettingForAnUnknownCNI(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runPod("ams", "web")
	e.renameCNI("nyc", "acme")
	p.requireRefused("--to-node=nyc", "does not know the CNI plugin acme, so pods get no address from cluster.movableCIDR")
	found, err := e.examine(east)
	requireExitCode(t, 6, err)
	require.Contains(t, found["/moved address"].Found, "east-nyc: drover does not know the CNI plugin acme")
	require.Contains(t, found["/moved address"].Cure, "add it to the chart's cni.allow in cluster east")
}

// West leaves, is refused with its default settings, and joins as the refusal says.
func TestOneNetworkJoin(t *testing.T) {
	e := newExclusiveEnv(t)
	e.runPod("fra", "web")
	e.kubectl(west, "drover", "uninstall", inDroverNamespace, "--force")
	require.NotRegexp(t, `10\.24[67]\.|drover`, e.on("fra", "sh", "-ec", "ip route show table all; ip rule; "+showNodeConfig))

	for value, reason := range map[string]string{"": "give cluster west a cluster.movableCIDR", "10.246.0.0/16": "overlaps 10.246.0.0/16 of cluster east"} {
		require.NoError(t, e.lab.HelmInstall(e.ctx(), west, "--set=cluster.movableCIDR="+value))
		_, err := e.tryKubectl(west, "drover", "join", inDroverNamespace, "--mesh-context", east)
		requireExitCode(t, 6, err)
		require.ErrorContains(t, err, reason)
	}
	require.NoError(t, e.lab.HelmInstall(e.ctx(), west))
	e.joinAsServer(west)
	e.runPod("fra", "again").migrate("--to-cluster", east)
}
