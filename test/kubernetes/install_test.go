//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/test/kubelab"
)

const (
	inDroverNamespace = "--namespace=" + kubelab.Namespace
	agentPods         = "--selector=app.kubernetes.io/component=node"
	// showNodeConfig prints the configuration of containerd and the CNI.
	showNodeConfig = "tail -n +1 /etc/containerd/* /etc/cni/net.d/*; ls /opt/cni/bin"
)

// meshNodes returns the names of the mesh's nodes, as ams knows them.
func (e *env) meshNodes() (names []string) {
	e.t.Helper()
	var list struct{ Nodes []api.Node }
	require.NoError(e.t, json.Unmarshal([]byte(e.on("ams", kubelab.NodeCLI, "node", "ls", "--output=json")), &list))
	for _, n := range list.Nodes {
		names = append(names, n.Name)
	}
	return names
}

func requireExitCode(t *testing.T, want int, err error) {
	t.Helper()
	var exit *exec.ExitError
	require.ErrorAs(t, err, &exit)
	require.Equal(t, want, exit.ExitCode(), err)
}

func TestPlainManifestsAreCurrent(t *testing.T) {
	e := newEnv(t)
	dir, err := filepath.Abs("../../configs/kubernetes")
	require.NoError(t, err)
	want, err := e.lab.Admin(e.ctx(), east, dir+"/manifests.sh").Output()
	require.NoError(t, err)
	have, err := os.ReadFile(dir + "/drover.yaml")
	require.NoError(t, err)
	require.True(t, string(want) == string(have), "drover.yaml differs from the chart; run make manifests")
	e.kubectl(east, "apply", inDroverNamespace, "--dry-run=server", "--filename", dir+"/drover.yaml")
}

func TestDaemonSetComesAndGoes(t *testing.T) {
	e := newExclusiveEnv(t)
	t.Cleanup(e.awaitAgents)
	p := e.runPod("ams", "web")
	p.do("dirty?mib=8&pages=200")
	boot, client := p.state().Boot, e.connect("ams", p.counter())
	p = p.migrate("--to-cluster", west)
	installed := func() string { return e.on("fra", "sh", "-c", showNodeConfig+"; pidof containerd") }
	before, nodes := installed(), e.meshNodes()
	ends := func(pid string) {
		e.eventually("the agent ends with its pod", func() error {
			if _, err := e.tryOn("fra", "test", "-e", "/proc/"+pid+"/exe"); err == nil {
				return errors.New("it runs")
			}
			return nil
		})
	}
	unharmed := func() {
		t.Helper()
		e.unbroken(client)
		require.Equal(t, boot, p.state().Boot)
		require.Equal(t, before, installed(), "containerd has restarted, or the configuration has changed")
	}

	t.Log("the pod's process is killed")
	agent := e.agentPID("fra")
	require.NotContains(t, e.on("fra", "cat", "/proc/"+agent+"/cgroup"), "pod")
	e.on("fra", "sh", "-c", `kill -KILL "$(awk '/^PPid/ {print $2}' /proc/`+agent+`/status)"`)
	ends(agent)
	unharmed()

	t.Log("the DaemonSet is deleted, and a pod of the RuntimeClass starts and stops")
	agent = e.agentPID("fra")
	upgrade := sync.OnceFunc(func() { require.NoError(t, e.lab.HelmInstall(e.ctx(), west, "--reuse-values")) })
	t.Cleanup(upgrade)
	e.kubectl(west, "delete", inDroverNamespace, "daemonset/drover")
	ends(agent)
	other := e.runPod("fra", "other")
	e.kubectl(west, "delete", "pod/other")
	other.gone()
	unharmed()

	t.Log("an upgrade brings it back, and replaces programs that differ")
	const wrapper = "/var/lib/drover/bin/drover-runtime"
	sum := e.on("fra", "sha256sum", wrapper)
	e.on("fra", "sh", "-ec", `cp "$0" "$0.old"; echo >>"$0.old"; mv "$0.old" "$0"`, wrapper)
	upgrade()
	e.awaitAgents()
	require.Equal(t, sum, e.on("fra", "sha256sum", wrapper))
	unharmed()

	t.Log("both ends' pods are deleted after a move's point of no return")
	point := e.breakAt("nyc", "target.resume")
	move := p.startMigration("--to-cluster", east, "--to-node", "nyc")
	point.await()
	agent = e.agentPID("nyc")
	e.kubectl(west, "delete", inDroverNamespace, "pods", agentPods, "--wait=false")
	e.kubectl(east, "delete", inDroverNamespace, "pods", agentPods, "--field-selector=spec.nodeName=nyc")
	point.release()
	finished := e.finished(west, move)
	require.Equal(t, v1alpha1.Succeeded, finished.Status.Phase, finished.Status.Message)
	p = e.moved(finished)
	require.NotEqual(t, agent, e.agentPID("nyc"))
	unharmed()
	require.Zero(t, p.restarts())
	require.Equal(t, nodes, e.meshNodes())
}

func TestRestartOfContainerdWaitsForItsTurn(t *testing.T) {
	e := newExclusiveEnv(t)
	hold := func(node string) {
		e.kubectl(west, "patch", inDroverNamespace, "lease/drover-restart", "--type=merge", "--patch", `{"spec": {"holderIdentity": "`+node+`"}}`)
	}
	t.Cleanup(func() { hold(""); e.awaitAgents() })
	hold("another")
	before := e.on("fra", "pidof", "containerd")
	e.on("fra", "cp", "/etc/containerd/config.toml.before-drover", "/etc/containerd/config.toml")
	e.kubectl(west, "delete", inDroverNamespace, "pods", agentPods)
	e.eventually("the readiness probe says why", func() error {
		if events := e.kubectl(west, "get", inDroverNamespace, "events"); !strings.Contains(events, "it is the turn of node another") {
			return errors.New(events)
		}
		return nil
	})
	require.Equal(t, before, e.on("fra", "pidof", "containerd"))

	hold("")
	e.awaitAgents()
	require.NotEqual(t, before, e.on("fra", "pidof", "containerd"))
	require.Empty(t, e.kubectl(west, "get", inDroverNamespace, "lease/drover-restart", "--output=jsonpath={.spec.holderIdentity}"))
	e.runPod("fra", "web")
}

func TestPluginIsChainedAgain(t *testing.T) {
	e := newExclusiveEnv(t)
	const file = conflist
	chained := e.on("fra", "cat", file)
	plain := strings.Replace(chained, ",\n    {\"type\": \"drover-cni\"}", "", 1)
	require.NotContains(t, plain, "drover")
	e.on("fra", "sh", "-ec", `printf %s "$1" >"$0.tmp"; mv "$0.tmp" "$0"`, file, plain)
	e.eventually("the plugin is back", func() error { _, err := e.tryOn("fra", "grep", "-q", "drover-cni", file); return err })
	require.Equal(t, strings.TrimSpace(chained), strings.TrimSpace(e.on("fra", "cat", file)))
}

func TestPlainHostSharesTheMesh(t *testing.T) {
	e := newEnv(t)
	require.NotEmpty(t, e.lab.PlainHosts())
	host := e.lab.PlainHosts()[0]
	require.Subset(t, e.meshNodes(), []string{"east-ams", "east-nyc", "west-fra", host})
	require.Contains(t, e.kubectl(west, "exec", inDroverNamespace, "daemonset/drover", "--", "drover", "node", "ls"), host)

	require.Contains(t, e.on("fra", "cat", "/var/lib/drover/node/agent.yaml"), "gossip: "+e.address("fra")+":7401\n")
	require.Contains(t, e.on(host, "ip", "-details", "link", "show", "drover-vx"), "dstport 7402 ")

	p := e.runPod("ams", "web").migrate("--to-cluster", west)
	require.Contains(t, e.on(host, "drover", "get", "pods"), "web."+e.ns+"."+east)
	client := e.connect(host, p.counter())
	p.migrate("--to-cluster", east, "--to-node", "nyc")
	e.unbroken(client)
}

// examine runs kubectl drover doctor, and returns its findings by "NODE/CHECK".
func (e *env) examine(cluster string) (map[string]doctor.Finding, error) {
	e.t.Helper()
	out, err := e.tryKubectl(cluster, "drover", "doctor", inDroverNamespace, "--output=json")
	var report struct {
		Findings []struct {
			Node string
			doctor.Finding
		}
	}
	require.NoError(e.t, json.Unmarshal([]byte(out), &report), "%s%v", out, err)
	found := map[string]doctor.Finding{}
	for _, f := range report.Findings {
		found[f.Node+"/"+f.Check] = f.Finding
	}
	return found, err
}

func TestDoctor(t *testing.T) {
	e := newExclusiveEnv(t)
	found, err := e.examine(east)
	require.NoError(t, err, found)
	for _, check := range []string{"ams/agent", "ams/criu", "nyc/runc", "nyc/containerd", "nyc/CNI", "/moved address"} {
		require.Equal(t, doctor.OK, found[check].Level, "%s: %+v", check, found[check])
	}
	require.NotContains(t, found, "ams/conmon")
	onNode := e.on("ams", kubelab.NodeCLI, "doctor")
	require.Contains(t, onNode, "has drover's patches")
	require.NotContains(t, onNode, "conmon")

	// This is how a CNI acts that drops packets from the pod network of another node.
	t.Cleanup(func() { e.on("nyc", "nft", "delete table ip strict") })
	e.on("nyc", "nft", `table ip strict { chain in { type filter hook forward priority 0; tcp dport 8080 ip daddr 10.244.1.0/24 drop; }; }`)
	found, err = e.examine(east)
	requireExitCode(t, 6, err)
	require.Equal(t, doctor.Fail, found["/moved address"].Level)
	require.Contains(t, found["/moved address"].Found, "a pod on ams does not reach")
	e.eventually("doctor's pods are gone", func() error {
		var pods corev1.PodList
		e.get(east, "/api/v1/namespaces/"+kubelab.Namespace+"/pods?labelSelector=app.kubernetes.io/component=task", &pods)
		if len(pods.Items) > 0 {
			return fmt.Errorf("%s is still there", pods.Items[0].Name)
		}
		return nil
	})
}

// TestUninstallAndJoinAgain takes west out of the mesh, and brings it back.
func TestUninstallAndJoinAgain(t *testing.T) {
	e := newExclusiveEnv(t)
	nodes := e.meshNodes()
	withoutWest := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == "west-fra" })
	original := e.on("fra", "cat", "/etc/containerd/config.toml.before-drover")
	helmUninstall := func() (string, error) {
		out, err := e.lab.Admin(e.ctx(), west, "helm", "uninstall", "drover", inDroverNamespace, "--wait").CombinedOutput()
		return string(out), err
	}
	requireNothingLeft := func() {
		t.Helper()
		require.Equal(t, original, e.on("fra", "cat", "/etc/containerd/config.toml"))
		const inventory = showNodeConfig + `; ip link; ip rule; ip route show table all; nft list ruleset; cat /proc/1/mountinfo
			find /var/lib/drover /run/drover -mindepth 1 -path '*/kubelet/claims' -prune -o ! -name kubelet -printf 'drover: %p\n'
			find /sys/fs/cgroup -maxdepth 2; ls -l /proc/[0-9]*/exe | grep /var/lib/drover; true`
		e.eventually("nothing is left on fra", func() error {
			out, err := e.tryOn("fra", "sh", "-c", inventory)
			return errors.Join(err, leaked(slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool {
				labs := strings.Contains(line, " /var/lib/drover ") || strings.Contains(line, " - ") && !strings.Contains(line, "drover/")
				return labs || !strings.Contains(line, "drover") && !strings.Contains(line, "drv")
			})))
		})
		const kinds = "all,configmaps,secrets,serviceaccounts,leases,resourcequotas,endpointslices,roles,rolebindings,clusterroles,clusterrolebindings,crds," +
			"runtimeclasses,validatingwebhookconfigurations,validatingadmissionpolicies,validatingadmissionpolicybindings"
		e.eventually("nothing is left in west", func() error {
			names := strings.Fields(e.kubectl(west, "get", kinds, "--all-namespaces", "--output=name"))
			return leaked(slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, "drover") }))
		})
		require.NotContains(t, e.kubectl(west, "get", "node/fra", "--output=jsonpath={.metadata.labels}{.metadata.annotations}"), "drover")
		require.Equal(t, withoutWest, e.meshNodes())
	}

	t.Log("an uninstall names the pods that depend on drover")
	e.runPod("ams", "arrived").migrate("--to-cluster", west)
	away := e.runPod("fra", "away").migrate("--to-cluster", east)
	e.apply(west, "{apiVersion: v1, kind: Pod, metadata: {name: other}, spec: {containers: [{name: app, image: $IMAGE}]}}")
	other := e.pod(west, "other")
	boot := other.state().Boot
	_, err := e.tryKubectl(west, "drover", "uninstall", inDroverNamespace)
	requireExitCode(t, 6, err)
	require.ErrorContains(t, err, e.ns+"/arrived")
	require.ErrorContains(t, err, "away."+e.ns+".west")
	out, err := helmUninstall()
	require.Error(t, err, out)
	require.Contains(t, out, e.ns+"/arrived")
	_, err = e.tryKubectl(east, "drover", "uninstall", inDroverNamespace)
	require.ErrorContains(t, err, "node west-fra")
	require.Equal(t, nodes, e.meshNodes())
	e.kubectl(east, "delete", "pod/"+away.Name)

	t.Log("with --force it leaves nothing, and other pods go on")
	require.NotContains(t, e.kubectl(west, "drover", "uninstall", inDroverNamespace, "--force"), "mesh")
	requireNothingLeft()
	require.Equal(t, boot, other.state().Boot)
	e.kubectl(west, "delete", "pod/other")

	t.Log("the mesh refuses a cluster that overlaps another, or has its name")
	for value, reason := range map[string]string{
		"cluster.podCIDRs={10.244.0.0/15}": "overlaps 10.244.0.0/16 of cluster east",
		"cluster.name=east":                "the mesh has another cluster named east",
	} {
		require.NoError(t, e.lab.HelmInstall(e.ctx(), west, "--set="+value))
		_, err := e.tryKubectl(west, "drover", "join", inDroverNamespace, "--mesh-context", east)
		requireExitCode(t, 6, err)
		require.ErrorContains(t, err, reason)
		require.Equal(t, withoutWest, e.meshNodes())
	}
	e.eventually("the readiness probe says why", func() error { // the node reports the refusal for some seconds first
		if events := e.kubectl(west, "get", inDroverNamespace, "events"); !strings.Contains(events, "run kubectl drover join") {
			return errors.New(events)
		}
		return nil
	})

	t.Log("helm uninstall leaves nothing either")
	out, err = helmUninstall()
	require.NoError(t, err, out)
	requireNothingLeft()

	t.Log("a token from a server joins the cluster again")
	require.NoError(t, e.lab.HelmInstall(e.ctx(), west))
	e.joinAsServer(west)
	require.Equal(t, nodes, e.meshNodes())
	e.runPod("ams", "again").migrate("--to-cluster", west)
}

func (e *env) joinAsServer(cluster string) {
	var token struct{ Token, Address string }
	require.NoError(e.t, json.Unmarshal([]byte(e.on("ams", kubelab.NodeCLI, "mesh", "token", "create", "--server", "--output=json")), &token))
	join := e.lab.Admin(e.ctx(), cluster, "kubectl", "drover", "join", "--address", token.Address, "--token-file=-")
	join.Stdin = strings.NewReader(token.Token)
	joined, err := join.CombinedOutput()
	require.NoError(e.t, err, string(joined))
	e.awaitAgents()
}
