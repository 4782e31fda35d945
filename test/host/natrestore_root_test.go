//go:build root

package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// backUpAms makes a backup, and returns the command that restores it.
func (m *mesh) backUpAms(t *testing.T) (restore []string) {
	t.Helper()
	file, passphrase := filepath.Join(t.TempDir(), "prod.age"), filepath.Join(t.TempDir(), "passphrase")
	require.NoError(t, os.WriteFile(passphrase, []byte("only for this test mesh\n"), 0o600))
	m.do(t, "ams", "mesh", "backup", file, "--passphrase-file", passphrase)
	return []string{"mesh", "restore", file, "--passphrase-file", passphrase}
}

// redisWithClientAtFra loads the image, starts a Redis on a site, and fills it from fra.
func (m *mesh) redisWithClientAtFra(t *testing.T, site string) *workload.Counter {
	t.Helper()
	require.NoError(t, m.load(t.Context(), "ams", "redis", images["redis"]))
	pod := m.run(t, site, workload.Redis)
	counter, err := workload.NewCounter(t.Context(), m.Dialer("fra"), pod.Address+":6379")
	require.NoError(t, err)
	require.NoError(t, counter.Fill(t.Context(), 1<<16))
	return counter
}

// restoreAfterJoin backs up a mesh of ams and fra, lets nyc join with a pod, loses ams, and restores it on the host sin.
func (m *mesh) restoreAfterJoin(t *testing.T, lost func()) {
	t.Helper()
	m.startNode(t, "ams")
	m.settle(t, "fra", "ams")
	restore := m.backUpAms(t)
	m.settle(t, "nyc", "ams")
	counter := m.redisWithClientAtFra(t, "nyc")

	require.NoError(t, m.Crash(t.Context(), "ams"))
	m.forget("ams")
	lost()
	eventually(t, "fra has noticed it", func() error {
		s, err := m.clients["fra"].GetStatus(t.Context())
		if err == nil && s.Leader != "" {
			err = errors.New("it still has a leader")
		}
		return err
	})
	require.Contains(t, m.do(t, "sin", restore...), "pod redis: new")
	require.NotRegexp(t, `10\.86\.|drover`, m.inSite(t, "sin", "ip address; ip rule; ip route show table all"))
	m.startNode(t, "sin")
	counter.Start()
	m.do(t, "fra", "migrate", "redis", "--to", "ams") // works only if fra and nyc have dropped the restore's temporary tunnel keys
	m.requireUnharmed(t, counter)
}

func TestMeshWithNodesBehindNATIsRestored(t *testing.T) {
	m := bareBehindNAT(t, natRestoreName, lab.Cloud, lab.Home, lab.CGNAT, lab.Cloud)
	m.do(t, "ams", "mesh", "init", "--overlay", "wireguard", "--endpoint", "ams")
	m.restoreAfterJoin(t, func() {
		for _, site := range []string{"fra", "nyc", "sin"} { // the name leads to the spare host
			m.inSite(t, site, `hosts=$(sed 's/^10.77.1.1 /10.77.4.1 /; /^fd00:77:1::1 /d' /etc/hosts); echo "$hosts" >/etc/hosts`)
		}
	})
}

func TestBackupFromBeforeTheFirstNATIsRestored(t *testing.T) {
	m := bareBehindNAT(t, natLaterName, "", "", lab.CGNAT, "")
	m.do(t, "ams", "mesh", "init", "--overlay", "wireguard")
	m.restoreAfterJoin(t, func() {
		m.inSite(t, "nyc", `sed -i '/^joinEndpoints/s/10.77.1.1/10.77.4.1/' /etc/drover/agent.yaml; grep -q 10.77.4.1 /etc/drover/agent.yaml`)
		m.kill(t, "nyc")
	})
}

func TestRestoreBehindNATSparesThePodsOfItsHost(t *testing.T) {
	m := bareBehindNAT(t, natOwnName, lab.Cloud, lab.Home)
	m.do(t, "ams", "mesh", "init", "--overlay", "wireguard", "--endpoint", "ams")
	m.startNode(t, "ams")
	m.settle(t, "fra", "ams")
	counter := m.redisWithClientAtFra(t, "ams")
	runDatabase := func(name string) {
		m.run(t, "ams", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s}}],
  containers: [{name: main, image: redis, command: [redis-server, --dir, /data, --save, "60 1"], volumeMounts: [{name: data, mountPath: /data}]}]}}`, name))
		m.awaitOutput(t, "ams", "PONG", "pod", "exec", name, "--", "redis-cli", "ping")
	}
	for _, name := range []string{"db", "later"} {
		runDatabase(name)
		m.do(t, "ams", "pod", "exec", name, "--", "redis-cli", "set", "row", "kept")
	}
	m.do(t, "ams", "pod", "exec", "later", "--", "redis-cli", "save")
	m.do(t, "ams", "pod", "rm", "later")
	restore := m.backUpAms(t)

	counter.Start()
	require.NoError(t, m.StopAgent(t.Context(), "ams"))
	m.forget("ams")
	m.do(t, "ams", "mesh", "leave", "--force")
	m.do(t, "ams", restore...)
	m.startNode(t, "ams")
	m.do(t, "ams", "migrate", "redis", "--to", "fra")
	m.requireUnharmed(t, counter)
	m.do(t, "ams", "pod", "stop", "db")
	m.do(t, "ams", "pod", "start", "db")
	m.awaitOutput(t, "ams", "PONG", "pod", "exec", "db", "--", "redis-cli", "ping")
	require.Equal(t, "kept\n", m.do(t, "ams", "pod", "exec", "db", "--", "redis-cli", "get", "row"), "it has its volume")
	runDatabase("later")
	require.Equal(t, "kept\n", m.do(t, "ams", "pod", "exec", "later", "--", "redis-cli", "get", "row"), "the volume had no pod")
}
