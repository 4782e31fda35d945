//go:build root

package host

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// The pod's fill and the network's rate while agents are struck.
const (
	struckFill = 1 << 20
	struckRate = 20e6
)

// Both agents are killed in the middle of the final transfer. The pod must serve on exactly one site afterwards, its client must
// have noticed a pause at most, and the next move must be like any other. Faults that strike one of them, at each step: test/crash.
func TestStruckAtFinal(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	met := m.meet(t, "ams", "source.dumped", func() { m.kill(t, "ams", "fra") })
	_, err := m.migrate(t.Context(), t, "ams", "redis", "fra")
	require.True(t, met())
	require.Error(t, err)
	t.Logf("the caller hears: %v", err)

	// The target had not been told to take it over: the pod can only go on where it was.
	pod := m.awaitSettled(t, "redis")
	require.Equal(t, "ams", pod.Node)
	m.requireMovesOn(t, counter, "fra")
}

// requireMovesOn heals the mesh, moves the pod once more and compares what the client saw of it all.
func (m *mesh) requireMovesOn(t *testing.T, counter *workload.Counter, to string) {
	t.Helper()
	m.requireCounting(t, counter)
	m.heal(t)
	m.awaitWhole(t)
	_, err := m.migrate(t.Context(), t, "nyc", "redis", to)
	require.NoError(t, err, "a later move")
	require.Equal(t, to, m.awaitSettled(t, "redis").Node)
	m.requireUnharmed(t, counter)
}

// The mesh cannot agree, since the two other agents stand still; so the restored pod waits. Then the target's agent dies.
func TestTargetKilledWhileTheRestoredPodWaits(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	stopped := make(chan struct{})
	result := make(chan error, 1)
	m.meet(t, "fra", "target.activate", func() { // all of the pod is there
		m.signal(t, unix.SIGSTOP, "ams", "nyc")
		close(stopped)
	})
	go func() {
		_, err := m.migrate(t.Context(), t, "ams", "redis", "fra")
		result <- err
	}()
	select {
	case <-stopped:
	case err := <-result:
		require.Fail(t, "the move ended before its restore", "%v", err)
	}
	m.awaitPath(t, "fra", "/run/drover/moves/*/restore/redis/restored") // and waits in its gate
	m.kill(t, "fra")
	m.signal(t, unix.SIGCONT, "ams", "nyc")
	err := <-result
	pod := m.awaitSettled(t, "redis")
	t.Logf("the caller hears: %v; the pod is on %s", err, pod.Node)
	m.requireMovesOn(t, counter, "nyc")
}

// awaitPath waits for a file at a site, every millisecond.
func (m *mesh) awaitPath(t *testing.T, site, pattern string) {
	t.Helper()
	path, err := m.Path(site, pattern)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		found, err := filepath.Glob(path)
		require.NoError(t, err)
		if len(found) > 0 {
			return
		}
		select {
		case <-ctx.Done():
			require.Fail(t, "it does not come", "%s at %s", pattern, site)
		case <-tick.C:
		}
	}
}

// awaitActivated waits until the mesh has given a pod to the target of its move. It may be called beside the test.
func (m *mesh) awaitActivated(t *testing.T) {
	waitFor(func() bool {
		migrations, err := m.clients["nyc"].ListMigrations(t.Context())
		return err == nil && slices.ContainsFunc(migrations, func(g api.Migration) bool { return g.Phase == api.MigrationActivated })
	})
}

// The target owns the pod already, CRIU takes its time there, and the agent dies. Its next one must restore again: the
// source's copy may not run any more.
func TestTargetKilledAfterActivateBeforeTheRestore(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	m.inSite(t, "ams", "cd /run/drover/pods/*/_shm; echo kept > file") // the second restore finds what the first has made of it
	m.wrapCRIU(t, "fra", `case "$1" in swrk) until [ -e /run/go ]; do read -r _ < /proc/uptime; done;; esac`)
	killed := make(chan struct{})
	result := make(chan error, 1)
	go func() {
		_, err := m.migrate(t.Context(), t, "ams", "redis", "fra")
		result <- err
	}()
	go func() {
		defer close(killed)
		m.awaitActivated(t)
		m.kill(t, "fra")
	}()
	<-killed
	m.inSite(t, "fra", "touch /run/go")
	err := <-result
	t.Logf("the caller hears: %v", err)
	require.NoError(t, err, "the move goes on")
	require.Equal(t, "fra", m.awaitSettled(t, "redis").Node)
	require.Equal(t, "kept", m.inSite(t, "fra", "cat /run/drover/pods/*/_shm/file"))
	m.inSite(t, "fra", "rm /run/go")
	m.unwrapCRIU(t, "fra")
	m.requireMovesOn(t, counter, "nyc")
}

// CRIU gives deleted files names while it restores them, and takes those away as it ends. If it is killed with the agent, the next restore finds them.
func TestTargetKilledWithCRIUWhileDeletedFilesHaveNames(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	m.run(t, "ams", []byte(`
apiVersion: v1
kind: Pod
metadata: {name: holder}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: data, emptyDir: {}}]
  containers:
  - name: holder
    image: nginx
    command: [sh, -ec, 'echo root > /a; echo volume > /data/b; exec 3< /a 4< /data/b; rm /a /data/b; touch /ready; exec sleep 1d']
    volumeMounts: [{name: data, mountPath: /data}]
`))
	look := func() string {
		return m.do(t, "ams", "pod", "exec", "holder", "--", "sh", "-ec", "until test -e /ready; do sleep 0.1; done; cat /proc/1/fd/3 /proc/1/fd/4; ls -A / /data")
	}
	before := look()
	m.wrapCRIU(t, "fra", `echo $$ > /run/criu-pid`)
	met := m.meet(t, "fra", "target.gate", func() {
		m.awaitActivated(t)
		m.inSite(t, "fra", "kill -9 $(cat /run/criu-pid); rm /run/criu-pid")
		m.kill(t, "fra")
	})
	_, err := m.migrate(t.Context(), t, "ams", "holder", "fra")
	require.NoError(t, err)
	require.True(t, met())
	require.Equal(t, "fra", m.awaitSettled(t, "holder").Node)
	require.Equal(t, before, look())
}
