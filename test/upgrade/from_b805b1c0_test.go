//go:build upgrade

package upgrade

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// The release makes a strict mesh of three servers and two plain nodes, and applies testdata/shop.yaml. The nodes are upgraded one
// by one, while a client counts in a Redis through its Service, over one TCP connection.
func TestUpgradeFromB805b1c0(t *testing.T) {
	old, current := build(t, "b805b1c0")
	m := newMesh(t, 5, current, nil)

	m.step("the release makes a strict mesh with workloads, a standby and a user")
	m.add("ams", old, "mesh", "init", "prod", "--trust", "strict")
	m.add("fra", old, m.invite("ams", "--server")...)
	m.add("nyc", old, m.invite("ams", "--server")...)
	for _, site := range []string{"sin", "syd"} {
		m.add(site, old, m.invite("ams")...)
		m.run("ams", "node", "label", site, "role=plain")
	}
	m.loadRedis()
	m.applyShop()
	credential := filepath.Join(t.TempDir(), "otto.yaml")
	m.run("ams", "user", "create", "otto", "--role", "operator", "-f", credential)
	asUser, applied := "--context="+credential, m.pods()
	c := m.connect("counter-0", net.JoinHostPort(m.Sites()[0].Address.String(), "30379"))
	oldNode, newNode := "sin", "syd"
	if applied["bank"].Node != oldNode {
		oldNode, newNode = newNode, oldNode
	}
	if at := applied[c.pod].Node; at != oldNode {
		c.move(at, oldNode, "pre-copy", asUser)
	}
	m.awaitStandby(newNode)

	m.step("a server and the standby's node are upgraded; the user moves a pod between the versions, in each mode")
	m.replace("fra", current)
	m.replace(newNode, current)
	for _, mode := range modes {
		c.move(oldNode, newNode, mode, asUser)
		c.move(newNode, oldNode, mode, asUser)
	}
	c.move(oldNode, "nyc", "pre-copy", asUser)

	m.step("large objects reach both versions, from both")
	for _, site := range []string{"ams", "fra"} {
		m.feed(site, fmt.Appendf(nil, "{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}, data: {k: %s}}", site, strings.Repeat("x", 500<<10)), "apply", "-f", "-")
		applied := decode[api.Status](t, m.run(site, "status", "-o", "json")).AppliedIndex
		m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
			require.GreaterOrEqual(t, status.AppliedIndex, applied)
		})
	}

	m.step("a pod fails over from old to new, and from new to old")
	m.failOver(oldNode, newNode)
	m.failOver(newNode, oldNode)
	c.requireAnswers()

	m.step("the other nodes are upgraded under their pods, and a server goes back once")
	for _, site := range []string{"ams", "nyc", oldNode} {
		m.replace(site, current)
		c.requireAnswers()
	}
	m.replace("nyc", old)
	c.move("nyc", newNode, "pre-copy", asUser)
	m.replace("nyc", current)
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) { require.Empty(t, status.NodesToUpgrade) })
	m.run("ams", "mesh", "upgrade")
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.EqualValues(t, state.MaxFeatureLevel, status.FeatureLevel)
	})

	m.step("the workloads, the Secret, the standby and the roles still work")
	m.requireWorkloadsKept(applied)
	m.awaitStandby(newNode)
	_, err := m.try(newNode, nil, "mesh", "token", "create", asUser)
	require.ErrorContains(t, err, "needs the role admin")
	_, err = m.try(newNode, nil, "pod", "exec", "bank", "--", "redis-cli", "ping")
	require.ErrorContains(t, err, "the mesh is strict")
	c.move(newNode, oldNode, "pre-copy", asUser)
	c.requireNothingLost()
	m.requireNoCrash()
}

func (m *mesh) applyShop() string {
	m.t.Helper()
	return m.feed("ams", read(m.t, "testdata/shop.yaml"), "apply", "--wait", "-f", "-")
}

func (m *mesh) pods() map[string]api.Pod {
	m.t.Helper()
	byName := map[string]api.Pod{}
	for _, pod := range decode[struct{ Pods []api.Pod }](m.t, m.run("ams", "pod", "ls", "-o", "json")).Pods {
		byName[pod.Name] = pod
	}
	return byName
}

// awaitStandby waits until a site has a standby of the pod bank that is newer than this call.
func (m *mesh) awaitStandby(site string) {
	m.t.Helper()
	now := time.Now()
	m.awaitPod("bank", func(t *assert.CollectT, pod api.Pod) {
		require.NotNil(t, pod.Standby)
		require.Equal(t, site, pod.Standby.Node, pod.Standby.Problem)
		require.True(t, pod.Standby.Taken.After(now), pod.Standby.Problem)
	})
}

// failOver cuts the power of the node of the pod bank, requires that the pod resumes with its memory and files, and boots the node.
func (m *mesh) failOver(from, to string) {
	m.t.Helper()
	m.awaitRunning("bank", from)
	m.redis("bank", "OK", "set", "key", "on disk")
	m.redis("bank", "OK", "save")
	m.redis("bank", "OK", "set", "key", from)
	m.awaitStandby(to)
	m.requireNoCrash() // a boot resets the count

	lost := m.members[from]
	delete(m.members, from)
	require.NoError(m.t, m.Crash(m.t.Context(), from))
	m.awaitRunning("bank", to)
	require.Equal(m.t, "standby", m.pods()["bank"].Origin.Kind)
	m.redis("bank", from, "get", "key")
	require.Contains(m.t, m.run("ams", "pod", "exec", "bank", "--", "redis-check-rdb", "/tmp/dump.rdb"), "1 keys read")
	m.t.Logf("failed over from %s (%s) to %s (%s)", from, lost.version, to, m.members[to].version)

	require.NoError(m.t, m.Boot(m.t.Context(), from))
	m.start(from, lost)
}

// requireWorkloadsKept requires that a new pod gets the release's Secret, and that the same manifests replace none of the release's pods.
func (m *mesh) requireWorkloadsKept(applied map[string]api.Pod) {
	m.t.Helper()
	m.run("ams", "scale", "deployment/vault", "--replicas", "2", "--wait")
	for name := range m.pods() {
		if strings.HasPrefix(name, "vault-") {
			m.redis(name, "OK", "auth", "tulip")
		}
	}
	out := m.applyShop()
	require.Equal(m.t, 5, strings.Count(out, "unchanged"), out)
	now := m.pods()
	require.Len(m.t, now, len(applied)+1)
	for name, pod := range applied {
		require.Equal(m.t, pod.UID, now[name].UID, "%s was replaced", name)
	}
}
