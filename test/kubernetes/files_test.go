//go:build kubernetes

package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
)

// runWithVolume runs a pod with a volume at /disk, whose directory "part" is also at /part.
func (e *env) runWithVolume(annotations string) *pod {
	e.t.Helper()
	e.apply(east, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: db, annotations: {%s}}, spec: {
  runtimeClassName: drover, nodeName: ams, terminationGracePeriodSeconds: 1, volumes: [{name: disk, emptyDir: {}}],
  containers: [{name: app, image: "$IMAGE", volumeMounts: [{name: disk, mountPath: /disk}, {name: disk, mountPath: /part, subPath: part}]}]}}`, annotations))
	return e.pod(east, "db")
}

func (e *env) restartedOnce(name string) (p *pod) {
	e.t.Helper()
	e.eventually("the kubelet has restarted "+name, func() error {
		if p = e.pod(east, name); p.restarts() != 1 {
			return fmt.Errorf("%d restarts", p.restarts())
		}
		_, err := p.tryHTTP("/")
		return err
	})
	return p
}

func TestAFileStaysTheSameFile(t *testing.T) {
	e := newEnv(t)
	p := e.runWithVolume("storage.drover.dev/file-identity: keep")
	p.exec("echo old >/part/file && touch /disk/" + e.ns + " && mv /disk/part /disk/renamed && mkdir /disk/part")
	const look = "stat -c %i /part/file /disk/renamed/file /disk/part && ls -A /disk && cat /part/file"
	birth := func(volume string) string { return e.on(p.Spec.NodeName, "sh", "-c", "stat -c %w "+volume+e.ns) } // BusyBox can't tell
	before, born := p.exec(look), birth("/var/lib/kubelet/pods/*/volumes/*/disk/")
	require.Regexp(t, `^\d{4}-`, born)
	for _, to := range [][]string{{"--to-node", "nyc"}, {"--to-cluster", west}} {
		p = p.migrate(to...)
		require.Equal(t, before, p.exec(look))
		require.Equal(t, born, birth("/var/lib/drover/kubelet/copies/*/volumes/disk/data/"))
	}
	require.Zero(t, p.restarts())
}

func TestADatabaseStaysUnlessItsPodMayRestart(t *testing.T) {
	e := newEnv(t)
	p := e.runWithVolume("drover.dev/on-eviction: migrate")
	page := fmt.Sprintf("%0512d", 7)
	p.do("open?path=/disk/shop.sqlite&text=" + page)
	before := p.state()

	require.ErrorContains(t, p.tryEvict(), "drover is moving the pod")
	var migrations v1alpha1.MigrationList
	e.get(east, migrationResource, &migrations)
	require.Len(t, migrations.Items, 1)
	refused := e.finished(east, migrations.Items[0].Name).Status
	require.Equal(t, v1alpha1.Refused, refused.Phase)
	require.Regexp(t, `(?s)SQLite database /disk/shop.sqlite.*move.drover.dev/restart=true`, fmt.Sprint(refused.Refusals))

	e.kubectl(east, "annotate", "pod", "db", "move.drover.dev/restart=true")
	e.kubectl(east, "label", "pod", "db", "app=db")
	e.apply(east, noDisruptions("db"))
	require.Contains(t, fmt.Sprint(e.finished(east, p.startMigration("--to-node", "nyc")).Status.Refusals), "the PodDisruptionBudget db allows no disruption")
	e.kubectl(east, "patch", "pdb", "db", "--patch", `{"spec":{"minAvailable":0}}`)
	e.kubectl(east, "wait", "pdb/db", "--for=jsonpath={.status.disruptionsAllowed}=1")
	m, err := p.tryMigrate("--to-node", "nyc")
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(m.Status.Warnings), "the containers restart at the target")
	p = e.restartedOnce("db")
	require.Equal(t, "nyc", p.Spec.NodeName)
	restarted := p.state()
	require.NotEqual(t, before.Boot, restarted.Boot)
	require.Equal(t, page, p.exec("cat /disk/shop.sqlite"))

	p = p.migrate("--to-node", "ams")
	require.Equal(t, restarted.Boot, p.state().Boot, "without an open database it must move live")
}

// The move has deleted the Pod object, so its rollback copies the volume too.
func TestARollbackRestartsADatabaseThatItWouldCorrupt(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runWithVolume("")
	at := e.breakAt("ams", "source.freeze")
	name := p.startMigration("--to-node", "nyc")
	at.await()
	page := fmt.Sprintf("%0512d", 7)
	p.do("open?path=/disk/shop.sqlite&text=" + page)
	at.release()
	require.Contains(t, fmt.Sprint(e.finished(east, name).Status), "SQLite database /disk/shop.sqlite")
	p = e.restartedOnce("db")
	require.Equal(t, "ams", p.Spec.NodeName)
	require.Equal(t, page, p.exec("cat /disk/shop.sqlite"))
}

// A restart would drop the writable layer.
func TestARollbackWaitsForADatabaseThatCannotRestart(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runWithVolume("")
	e.kubectl(east, "label", "pod", "db", "app=db")
	service := e.kubectl(east, "expose", "pod", "db", "--selector=app=db", "--port=7000", "--output=jsonpath={.spec.clusterIP}:7000")
	boot, client := p.state().Boot, e.connect("ams", p.counter())
	at := e.breakAt("ams", "source.freeze")
	name := p.startMigration("--to-node", "nyc")
	at.await()
	page := fmt.Sprintf("%0512d", 7)
	p.do("open?path=/shop.sqlite&text=" + page)
	at.release()
	e.eventually("the pod says why it waits", func() error {
		if said := e.kubectl(east, "get", "events", "--field-selector=reason=RollbackBlocked"); !strings.Contains(said, "move.drover.dev/accept=sqlite") {
			return fmt.Errorf("its events are %q", said)
		}
		return nil
	})
	e.eventually("its Service reaches it meanwhile", func() error {
		conn, err := e.lab.Dialer("nyc")(e.ctx(), "tcp", service)
		if err != nil {
			return err
		}
		return conn.Close()
	})

	e.kubectl(east, "annotate", "pod", "db", "move.drover.dev/accept=sqlite")
	require.Contains(t, fmt.Sprint(e.finished(east, name).Status), "SQLite database /shop.sqlite")
	p = e.pod(east, "db")
	require.Equal(t, boot, p.state().Boot)
	require.Equal(t, page, p.exec("cat /shop.sqlite"))
	e.unbroken(client)
}
