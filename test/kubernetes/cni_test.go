//go:build kubernetes

package kubernetes

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/agent/doctor"
)

const (
	conflist = "/etc/cni/net.d/10-lab.conflist"
	// unchain writes the configuration without drover's plugin, as a CNI does.
	unchain = `sed -z 's/,\n *{"type": "drover-cni"}//' ` + conflist + ` >/run/plain; cat /run/plain >` + conflist
)

// awaitPreflight waits until a dry run is refused with a text, or passes if that is "".
func (p *pod) awaitPreflight(flag, text string) {
	p.e.t.Helper()
	p.e.eventually("preflight changes its mind", func() error {
		m, err := p.tryMigrate(flag, "--dry-run")
		if text == "" {
			return err
		}
		if !strings.Contains(fmt.Sprint(m.Status.Refusals), text) {
			return fmt.Errorf("it says %+v", m.Status)
		}
		return nil
	})
}

// renameCNI gives the lab's plugin the name of another until the test ends.
func (e *env) renameCNI(node, name string) {
	e.t.Helper()
	own := "ptp"
	if *cniFlag == "flannel" {
		own = "bridge"
	}
	rename := func(name string) {
		e.on(node, "sh", "-c", `cp -n /opt/cni/bin/`+own+` "/opt/cni/bin/$0"; sed -i -E '0,/"type": "[a-z-]+"/s//"type": "'"$0"'"/' `+conflist, name)
		e.eventually("the agent reports the plugin", func() error {
			status := e.kubectl(e.clusterOf(node), "get", inDroverNamespace, "pods", agentPods, "--field-selector=spec.nodeName="+node,
				`--output=jsonpath={.items[*].metadata.annotations.drover\.dev/status}`)
			if !regexp.MustCompile(`"cni":"` + name + `[ "]`).MatchString(status) {
				return fmt.Errorf("its status is %s", status)
			}
			return nil
		})
	}
	e.t.Cleanup(func() { rename(own) })
	rename(name)
}

func TestBlockedOverlayIsRefused(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runPod("ams", "web")
	t.Cleanup(func() { e.on("fra", "nft", "delete table ip blocked") })
	e.on("fra", "nft", "table ip blocked { chain in { type filter hook input priority 0; udp dport 7402 drop; }; }")
	m, err := p.tryMigrate("--to-cluster", west)
	requireExitCode(t, 6, err)
	require.Len(t, m.Status.Refusals, 1)
	require.Equal(t, "open UDP port 7402 between the nodes", m.Status.Refusals[0].Fix)
	p.migrate("--to-node", "nyc")
}

func TestCNIThatUndoesTheEntry(t *testing.T) {
	e := newExclusiveEnv(t)
	t.Cleanup(e.awaitAgents)
	p := e.runPod("ams", "web")
	boot, client := p.state().Boot, e.connect("ams", p.counter())

	t.Log("the entry goes after the last check, and before the new Pod is created")
	copying := e.breakAt("ams", "source.precopy")
	move := p.startMigration("--to-node", "nyc")
	copying.await()
	release := func() { _, _ = e.tryOn("nyc", "umount", conflist) } // it may not be mounted
	t.Cleanup(release)
	e.eventually("the agent can't replace the file", func() error {
		release()
		_, err := e.tryOn("nyc", "sh", "-ec", unchain+`; mount --bind "$0" "$0"; ! grep drover-cni "$0"`, conflist)
		return err
	})
	e.restart("nyc", "containerd") // so that it has surely read the file
	copying.release()
	m := e.finished(east, move)
	release()
	require.Equal(t, v1alpha1.Failed, m.Status.Phase)
	require.Contains(t, m.Status.Message, "instead of "+p.Status.PodIP)
	require.Contains(t, m.Status.Message, "cni.exclusive=false")
	p = e.pod(east, "web") // the rollback has created it again

	t.Log("it goes whenever it is added")
	stop := func() { e.on("fra", "rm", "-f", "/run/rewriting") }
	t.Cleanup(stop)
	const loop = `for i in $(seq 1500); do [ -e /run/rewriting ] || exit; if grep -q drover-cni ` + conflist + `; then ` + unchain + `; fi; sleep 0.2; done`
	e.on("fra", "sh", "-c", `touch /run/rewriting; setsid --fork sh -c "$0" </dev/null >/dev/null 2>&1`, loop)
	p.awaitPreflight("--to-cluster=west", "keeps removing drover-cni")
	p.requireRefused("--to-cluster=west", "keeps removing drover-cni")
	stop()

	p.awaitPreflight("--to-cluster=west", "")
	require.Equal(t, p.UID, e.pod(east, "web").UID)
	require.Equal(t, boot, p.migrate("--to-cluster", west).state().Boot)
	e.unbroken(client)
}

func TestCNIsAreKnownByName(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runPod("ams", "web")

	e.renameCNI("nyc", "cilium-cni")
	p.requireRefused("--to-node=nyc", "cilium-cni delivers packets by its own eBPF maps")
	found, err := e.examine(east)
	requireExitCode(t, 6, err)
	require.Equal(t, doctor.Fail, found["nyc/CNI"].Level)
	require.Contains(t, found["nyc/CNI"].Cure, "endpointRoutes.enabled=true")
	require.Contains(t, found["/moved address"].Found, "not tested", "no pod is started for it")

	t.Cleanup(func() { e.kubectl(east, "delete", inDroverNamespace, "configmap/drover-cni", "--ignore-not-found") })
	e.renameCNI("nyc", "calico")
	const untested = "does not know the CNI plugin calico"
	p.requireRefused("--to-node=nyc", untested)

	t.Log("the source delivers only to the CNI's device, so the pod is back only once it has moved")
	unblock := func() { e.on("ams", "nft", "table ip own; delete table ip own") }
	t.Cleanup(unblock)
	e.on("ams", "nft", `table ip own { chain in { type filter hook forward priority 0; oifname "drv*" drop; }; }`)
	found, err = e.examine(east)
	requireExitCode(t, 6, err)
	require.Contains(t, found["/moved address"].Found, "lost the test pod during its move")
	p.requireRefused("--to-node=nyc", untested)
	unblock()

	found, err = e.examine(east)
	require.NoError(t, err, found)
	p.migrate("--to-node", "nyc")
}
