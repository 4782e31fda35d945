//go:build root

package host

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// After the backup, a node joins, another is removed, and a pod is created and moved. Then the only server is lost, the other agents
// restart, and a host at another address restores the mesh. The pod's client notices nothing. A pod with a failover policy is
// frozen meanwhile, and a user who was revoked after the backup stays revoked.
func TestMeshIsRestoredAfterAllServersAreLost(t *testing.T) {
	m := bare(t, backupName, 4)
	sites := lab.SiteNames(4)
	early, late, server, spare := sites[0], sites[1], sites[2], sites[3]
	m.do(t, server, "mesh", "init", "prod", "--trust", "strict")
	m.startNode(t, server)
	m.settle(t, early, server)
	m.settle(t, spare, server)
	kept, revoked := filepath.Join(t.TempDir(), "ann"), filepath.Join(t.TempDir(), "bob")
	m.do(t, server, "user", "create", "ann", "-f", kept)
	m.do(t, server, "user", "create", "bob", "-f", revoked)

	file, passphrase := filepath.Join(t.TempDir(), "prod.age"), filepath.Join(t.TempDir(), "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("only for this test mesh\n"), 0o600))
	m.do(t, server, "mesh", "backup", file, "--passphrase-file", passphrase)

	gossipKey := func(site string) string { return m.inSite(t, site, "sha256sum /etc/drover/identity/gossip.key") }
	m.do(t, lab.ClientSite, "--context", revoked, "pod", "ls")
	m.do(t, server, "user", "revoke", "bob")
	backedUp := gossipKey(server)
	m.settle(t, late, server)
	require.NoError(t, m.StopAgent(t.Context(), spare))
	m.forget(spare)
	m.do(t, server, "node", "rm", spare, "--force")
	m.do(t, spare, "mesh", "leave")
	require.NoError(t, m.load(t.Context(), server, "redis", images["redis"]))
	pod, counter := m.redis(t, server, 1<<20)
	m.do(t, server, "migrate", pod.Name, "--to", late)
	fenced, err := m.clients[server].RunPod(t.Context(), bytes.Replace(withFailover(workload.Redis), []byte("name: redis"), []byte("name: fenced"), 1), late)
	require.NoError(t, err)
	client := m.redisClient(t, late, fenced)
	require.NoError(t, client.Set(t.Context(), "k", "in memory", 0).Err())
	require.True(t, waitFor(func() bool { return gossipKey(late) != backedUp }), "node rm rotates the gossip key")
	restore := []string{"mesh", "restore", file, "--passphrase-file", passphrase, "--lost", spare}
	m.refused(t, "still has the leader", spare, restore...)

	require.NoError(t, m.KeepAgent(t.Context(), server, false))
	require.NoError(t, m.SignalAgent(t.Context(), server, unix.SIGKILL))
	m.forget(server)
	require.NoError(t, m.StopAgent(t.Context(), early))
	require.NoError(t, m.StopAgent(t.Context(), late))
	require.NoError(t, m.StartAgent(t.Context(), early))
	m.refused(t, "according to "+early, spare, restore...) // only its saved state knows the late node
	require.NoError(t, m.StartAgent(t.Context(), late))
	require.True(t, waitFor(func() bool { return len(m.running(fenced.UID)) == 0 }), "without a lease the pod is frozen")

	stdout, stderr, exit := m.drover(t, spare, restore...)
	t.Logf("%s%s", stdout, stderr)
	require.Equal(t, 6, exit)
	require.Contains(t, stdout, `pod redis: new, node "`+late+`"`)
	m.do(t, spare, append(restore, "--accept", regexp.MustCompile(`[0-9a-f]{40}`).FindString(stderr))...)
	m.startNode(t, spare)
	m.awaitServers(t, server)
	m.requireCounting(t, counter)

	eventually(t, "the pod is thawed", func() error { return client.Ping(t.Context()).Err() })
	require.Equal(t, "in memory", client.Get(t.Context(), "k").Val())
	require.Equal(t, fenced.Epoch, m.awaitSettled(t, fenced.Name).Epoch)

	oldAddress, newAddress := m.Sites()[2].Address.String(), m.Sites()[3].Address.String()
	m.inSite(t, lab.ClientSite, "sed -i s/"+oldAddress+"/"+newAddress+"/ "+kept+" "+revoked)
	require.Contains(t, m.do(t, lab.ClientSite, "--context", kept, "pod", "ls"), fenced.Name)
	require.Contains(t, m.inSite(t, lab.ClientSite, "! drover --context "+revoked+" pod ls 2>&1"), "revoked")

	m.do(t, spare, "migrate", pod.Name, "--to", early)
	moved, err := m.clients[spare].GetPod(t.Context(), pod.Name)
	require.NoError(t, err)
	require.EqualValues(t, 3, moved.Epoch)
	m.requireUnharmed(t, counter)
}
