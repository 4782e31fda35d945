//go:build upgrade

package upgrade

import (
	"bytes"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/workload"
)

// archive is a path on a site.
const archive = "/run/saved.tar.zst"

// The release makes a mesh of three servers and a plain node. The nodes are upgraded one by one, and one goes back,
// while a client counts in a Redis over one TCP connection. At the end the mesh's feature level is raised.
func TestUpgradeFrom786edb9(t *testing.T) {
	old, current := build(t, "786edb9")
	m := newMesh(t, 5, current, nil)

	m.step("the release makes the mesh, two pods and a checkpoint")
	m.add("ams", old, "mesh", "init", "prod")
	m.add("fra", old, m.invite("ams", "--server")...)
	m.add("nyc", old, m.invite("ams", "--server")...)
	m.add("sin", old, m.invite("ams")...)
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.ElementsMatch(t, []string{"ams", "fra", "nyc"}, status.Servers)
	})
	m.loadRedis()
	pod := decode[api.Pod](t, m.feed("ams", workload.Redis, "pod", "run", "--node", "ams", "-f", "-", "-o", "json"))
	c := m.connect(pod.Name, net.JoinHostPort(pod.Address, "6379"))
	m.feed("ams", bytes.Replace(workload.Redis, []byte("name: redis"), []byte("name: saved"), 1), "pod", "run", "--node", "ams", "-f", "-")
	m.redis("saved", "OK", "set", "key", "before")
	m.redis("saved", "OK", "save")
	m.run("ams", "checkpoint", "create", "saved", "--name", "before-upgrade")
	m.run("ams", "checkpoint", "export", "before-upgrade", "-o", archive)
	m.redis("saved", "OK", "set", "key", "after")

	m.step("the pod moves from old to new and from new to old, in each mode")
	m.replace("fra", current)
	m.requireUpgradeRefused("fra", "ams", "nyc", "sin")
	for _, mode := range modes {
		c.move("ams", "fra", mode)
		c.move("fra", "ams", mode)
	}

	m.step("the other nodes are upgraded, ams under its pods")
	for _, site := range []string{"ams", "nyc", "sin"} {
		m.replace(site, current)
		c.requireAnswers()
	}
	m.redis("saved", "after", "get", "key")

	m.step("the new version restores the release's checkpoint, and its archive on another node")
	m.run("ams", "checkpoint", "import", archive, "--name", "imported", "--node", "fra")
	for _, name := range []string{"before-upgrade", "imported"} {
		m.run("ams", "checkpoint", "restore", name)
		m.redis("saved", "before", "get", "key")
		assert.Contains(t, m.run("ams", "pod", "exec", "saved", "--", "redis-check-rdb", "/tmp/dump.rdb"), "1 keys read")
		m.redis("saved", "OK", "set", "key", "after")
	}

	m.step("a server goes back, with a Raft log and a pod that the new version wrote")
	c.move("ams", "nyc", "pre-copy")
	m.replace("nyc", old)
	c.requireAnswers()
	c.move("nyc", "sin", "pre-copy")
	m.requireUpgradeRefused("ams", "nyc")

	m.step("the feature level rises once every node has the new version")
	m.replace("nyc", current)
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.True(t, status.UpgradeAvailable, "as %s sees it", status.Node)
		require.Zero(t, status.FeatureLevel, "it must not rise by itself")
	})
	m.run("sin", "mesh", "upgrade")
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		require.EqualValues(t, state.MaxFeatureLevel, status.FeatureLevel, "as %s sees it", status.Node)
	})

	m.step("the release can no longer join; the new version can, with the same token")
	join := m.invite("ams")
	m.install("syd", old)
	_, err := m.try("syd", nil, join...)
	require.ErrorContains(t, err, "node syd is too old")
	m.add("syd", current, join...)
	c.move("sin", "syd", "pre-copy")

	c.requireNothingLost()
	m.requireNoCrash()
}

// requireUpgradeRefused requires that drover mesh upgrade on a node is refused, and names exactly the old nodes.
func (m *mesh) requireUpgradeRefused(on string, old ...string) {
	m.t.Helper()
	m.await(func(t *assert.CollectT, _ *api.Client, status api.Status) {
		if !slices.Contains(old, status.Node) {
			require.Equal(t, old, status.NodesToUpgrade, "as %s sees it", status.Node)
		}
	})
	_, err := m.try(on, nil, "mesh", "upgrade")
	var exit *exec.ExitError
	require.ErrorAs(m.t, err, &exit)
	require.Equal(m.t, 6, exit.ExitCode(), err)
	words := strings.FieldsFunc(err.Error(), func(r rune) bool { return !unicode.IsLetter(r) })
	for site := range m.members {
		require.Equal(m.t, slices.Contains(old, site), slices.Contains(words, site), "whether it names %s: %v", site, err)
	}
	m.t.Logf("refused: %v", err)
}
