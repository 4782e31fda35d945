//go:build root

package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// shop opens a database on its volume once the file "open" is there, and adds a row for each of its starts. It does the same
// in a memory volume and in /dev/shm, with rows so large that a standby has them among its pages.
const shop = `
import os, sqlite3, time
while not os.path.exists("/disk/open"): time.sleep(0.05)
db = sqlite3.connect("/disk/shop.db", isolation_level=None)
db.executescript("create table if not exists starts (n); insert into starts values (1)")
def check(db): return "%d %s" % (db.execute("select count(*) from starts").fetchone() + db.execute("pragma integrity_check").fetchone())
found = {check(db)}
for path in "/memory/shop.db", "/dev/shm/shop.db":
    other = sqlite3.connect(path, isolation_level=None)
    other.executescript("create table if not exists starts (n, filler); insert into starts values (1, randomblob(2000000))")
    found.add(check(other))
    other.close()
open("/disk/starts", "w").write(", ".join(found))
time.sleep(1e6)`

func (m *mesh) runShop(t *testing.T, name, annotations string, sidecars ...string) {
	t.Helper()
	m.loadPython(t)
	m.run(t, "fra", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: %s, annotations: {%s}}, spec: {terminationGracePeriodSeconds: 0,
		containers: [{name: main, image: python, command: [python3, -c, %q], volumeMounts: [{name: v, mountPath: /disk}, {name: m, mountPath: /memory}]}, %s],
		volumes: [{name: v, persistentVolumeClaim: {claimName: %[1]s}}, {name: m, emptyDir: {medium: Memory}}]}}`, name, annotations, shop, strings.Join(sidecars, ", ")))
	m.removeWithVolume(t, name, name)
}

func (m *mesh) openShop(t *testing.T, name string) {
	t.Helper()
	m.inSite(t, "fra", "touch /var/lib/drover/named/"+name+"/data/open")
	m.awaitShop(t, "fra", name, 1)
}

// awaitShop waits until a shop has found a sound database with so many starts.
func (m *mesh) awaitShop(t *testing.T, site, name string, starts int) {
	t.Helper()
	eventually(t, name+" has opened its database on "+site, func() error {
		if got := m.inSite(t, site, "cat /var/lib/drover/named/"+name+"/data/starts || true"); got != fmt.Sprint(starts, " ok") {
			return fmt.Errorf("it says %q, after %d starts", got, starts)
		}
		return nil
	})
}

func TestSQLiteIsRefusedAndEachRemedyWorks(t *testing.T) {
	const reason = "python3 in container main has the SQLite database /disk/shop.db open: its device number changes"
	m := begin(t)
	m.runShop(t, "shop", "")
	met := m.meet(t, "fra", "source.freeze", func() { m.openShop(t, "shop") })
	_, stderr, exit := m.drover(t, "ams", "migrate", "shop", "--to", "nyc")
	require.Equal(t, 5, exit, "it was opened after preflight: %s", stderr)
	require.True(t, met())
	require.Contains(t, stderr, reason)

	_, stderr, exit = m.drover(t, "ams", "migrate", "shop", "--to", "nyc")
	t.Log(stderr)
	require.Equal(t, 6, exit)
	require.Contains(t, stderr, reason)
	require.Contains(t, stderr, "drover migrate shop --to nyc --restart")
	stdout, stderr, exit := m.drover(t, "ams", "node", "drain", "fra", "--to", "nyc")
	m.do(t, "ams", "node", "undrain", "fra")
	require.NotZero(t, exit)
	require.Contains(t, stdout+stderr, reason)
	var found api.Preflight
	stdout, _, _ = m.drover(t, "ams", "migrate", "shop", "--to", "nyc", "--dry-run", "--accept", "landlock", "-o", "json")
	require.NoError(t, json.Unmarshal([]byte(stdout), &found))
	require.Len(t, found.Refusals, 1)
	require.Equal(t, "sqlite", found.Refusals[0].Name)

	saved := m.do(t, "ams", "checkpoint", "create", "shop", "--name", "noon")
	require.Contains(t, saved, "a restore restarts the pod on its files")
	t.Log(saved, m.do(t, "ams", "migrate", "shop", "--to", "nyc", "--restart"))
	m.awaitShop(t, "nyc", "shop", 2)
	require.Contains(t, m.do(t, "ams", "migrate", "shop", "--to", "ams", "--accept", "sqlite"), "(accepted: sqlite)")
	m.do(t, "ams", "pod", "stop", "shop")
	require.Contains(t, m.do(t, "ams", "migrate", "shop", "--to", "nyc", "--restart"), "shop is on nyc, and still does not run")
	m.do(t, "ams", "pod", "start", "shop")
	m.awaitShop(t, "nyc", "shop", 3)

	restored := m.do(t, "ams", "checkpoint", "restore", "noon", "--to", "fra")
	m.do(t, "ams", "checkpoint", "rm", "noon")
	t.Log(restored, m.do(t, "ams", "pod", "get", "shop"))
	require.Contains(t, restored, "it has restarted on those files, without its memory, because "+reason)
	m.awaitShop(t, "fra", "shop", 2)
}

func TestARestartOutlastsTheAgentThatWasAsked(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	const slow = `
import os, signal, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("started", flush=True)
signal.sigwait([signal.SIGTERM])
print("stopping", flush=True)
while not os.path.exists("/disk/go"): time.sleep(0.05)`
	m.run(t, "fra", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: slow}, spec: {terminationGracePeriodSeconds: 120,
		containers: [{name: main, image: python, command: [python3, -c, %q], volumeMounts: [{name: v, mountPath: /disk}]}],
		volumes: [{name: v, persistentVolumeClaim: {claimName: slow}}]}}`, slow))
	m.removeWithVolume(t, "slow", "slow")
	m.awaitOutput(t, "fra", "started", "pod", "logs", "slow")
	exited := make(chan int, 1)
	go func() {
		_, stderr, exit := m.drover(t, "nyc", "migrate", "slow", "--to", "ams", "--restart")
		t.Log(stderr)
		exited <- exit
	}()
	m.awaitOutput(t, "fra", "stopping", "pod", "logs", "slow")
	m.kill(t, "nyc")
	require.NotZero(t, <-exited)
	m.inSite(t, "fra", "touch /var/lib/drover/named/slow/data/go")
	m.awaitOutput(t, "fra", `started\s*$`, "pod", "logs", "slow")
	m.awaitWhole(t)
}

// The Redis beside the database has a client that draws the pod to nyc.
func TestNeitherARebalanceNorAnAlarmMovesSQLite(t *testing.T) {
	const reason = "has the SQLite database /disk/shop.db open"
	m := beginFresh(t, sqliteName, 0)
	m.runShop(t, "shop", "drover.dev/evacuate: auto", `{name: cache, image: redis, command: [redis-server, --protected-mode, "no", --save, ""]}`)
	m.openShop(t, "shop")
	client, err := workload.NewCounter(t.Context(), m.Dialer("nyc"), net.JoinHostPort(m.awaitSettled(t, "shop").Address, "6379"))
	require.NoError(t, err)
	client.Start()
	m.awaitOutput(t, "ams", "shop +fra +nyc", "rebalance")
	stdout, stderr, exit := m.drover(t, "ams", "rebalance", "--apply")
	require.NotZero(t, exit)
	require.Contains(t, stdout+stderr, reason)

	m.do(t, "fra", "node", "signal", "fra", "ups")
	m.awaitOutput(t, "ams", "EvacuationFailed .*"+reason, "events")
	m.do(t, "fra", "node", "signal", "fra", "ups", "--clear")
	require.Equal(t, "fra", m.awaitSettled(t, "shop").Node)
	m.requireUnharmed(t, client)
}

// The lost host frees the device number, as if the sites did not share a kernel.
func TestAFailoverRestartsSQLiteUnlessItKeepsItsNumbers(t *testing.T) {
	const standby = "drover.dev/failover: standby, drover.dev/standby-every: 2s, drover.dev/standby-to: nyc, "
	pods := map[string]string{"plain": "", "kept": "storage.drover.dev/file-identity: keep", "bold": "move.drover.dev/accept: sqlite"}
	m := begin(t)
	for name, annotation := range pods {
		m.runShop(t, name, standby+annotation)
		m.openShop(t, name)
	}
	opened := time.Now()
	await := func(what string, ok func(api.Pod) bool) {
		for name := range pods {
			eventually(t, name+" "+what, func() error {
				p, err := m.clients["ams"].GetPod(t.Context(), name)
				if err == nil && !ok(p) {
					err = fmt.Errorf("%s on %s: %s; %+v", p.Phase, p.Node, p.Reason, *p.Standby)
				}
				return err
			})
		}
	}
	await("has a standby with its database open", func(p api.Pod) bool { return p.Standby.Taken.After(opened.Add(2 * time.Second)) })
	m.crash(t, "fra")
	await("runs on nyc", func(p api.Pod) bool { return p.Node == "nyc" && p.Phase == api.PodRunning })
	m.boot(t, "fra")
	m.awaitWhole(t)
	for name, starts := range map[string]int{"plain": 2, "kept": 1, "bold": 1} {
		p, err := m.clients["ams"].GetPod(t.Context(), name)
		require.NoError(t, err)
		require.Equal(t, starts == 2, p.Origin.Restarted != "", "%s: %s", name, p.Origin.Restarted)
		m.awaitShop(t, "nyc", name, starts)
	}
	eventually(t, "the events say so", func() error {
		out := m.do(t, "ams", "events", "--pod", "plain")
		if !strings.Contains(out, "StandbyRestarts") || !strings.Contains(out, "RestartedOnFiles") {
			return errors.New(out)
		}
		return nil
	})
}
