//go:build root

package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

func TestASleepingPodWakesForWhatIsMeantForIt(t *testing.T) {
	m := begin(t)
	since := time.Now()
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	six := n.dial("tcp", n.pod.Addresses[1])
	n.askOn(six, "")
	n.conn.keepAlive(t)
	six.keepAlive(t)
	var running, wall, runningAfter, wallAfter float64
	_, err := fmt.Sscan(n.ask("clocks"), &running, &wall)
	require.NoError(t, err)

	n.sleep()
	m.awaitListed(t, "nap +1/1 +Sleeping")
	assert.Contains(t, m.do(t, "nyc", "pod", "logs", "nap"), "listening")
	m.awaitOutput(t, "nyc", "nap +ams +asleep +- +asleep", "top", "pods")
	m.awaitOutput(t, "nyc", "1 in the mesh, 1 asleep;", "status")
	assert.Contains(t, m.do(t, "nyc", "pod", "sleep", "nap"), "is asleep", "a second time")
	m.inSite(t, "ams", "nft flush ruleset")
	const nap = 6 * time.Second
	n.requireAsleepFor(nap)

	t.Log("an open connection")
	_, err = fmt.Sscan(n.ask("clocks"), &runningAfter, &wallAfter)
	require.NoError(t, err)
	assert.Greater(t, (wallAfter-wall)-(runningAfter-running), nap.Seconds(), "the monotonic clock stops")
	n.requireWokenBy(`TCP from \S+ to port 7000`)
	n.requireWhole()
	for _, wake := range []struct {
		by string
		do func()
	}{
		{"TCP from fd", func() { n.askOn(six, "") }},
		{"TCP from", func() { n.askOn(n.dial("tcp", n.pod.Address), "") }},
		{"UDP from", func() { n.askOn(n.dial("udp", n.pod.Address), "") }},
		{"UDP from fd", func() { n.askOn(n.dial("udp", n.pod.Addresses[1]), "") }},
		{"drover pod exec", func() {
			assert.Equal(t, n.run, m.do(t, "nyc", "pod", "exec", "nap", "--", "python3", "-c", "print(open('/dev/shm/run').read(), end='')"))
		}},
		{"drover pod wake", func() { assert.Equal(t, "nap is awake on ams\n", m.do(t, "nyc", "pod", "wake", "nap")) }},
	} {
		t.Log(wake.by)
		n.sleep()
		wake.do()
		n.requireWokenBy(wake.by)
	}
	n.requireWhole()
	assert.Equal(t, "up 1", n.ask("call localhost 9100"), "its connection with itself")
	assert.Zero(t, n.get().Restarts())
	m.awaitEvents(t, "ams", since, "Asleep nap: fell asleep on request", "Woken nap: woken in")
	n.sleep()
	metrics := string(httpGet(t, m.forwardMetrics(t, "ams"), "/metrics"))
	for _, series := range []string{`pods{.*"Sleeping".*} 1`, `sleeps_total{.*"succeeded".*} [1-9]`, `wakes_total{.*"succeeded".*} [1-9]`, `wake_duration_seconds_count.* [1-9]`} {
		assert.Regexp(t, "\ndrover_"+series, metrics)
	}
}

func TestASleepingPodIgnoresWhatItsPolicyDenies(t *testing.T) {
	m := begin(t)
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	m.applyAll(t, `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: nap}, spec: {podSelector: {matchLabels: {app: nap}},
  ingress: [{ports: [{protocol: UDP, port: 7000}]}]}}`)
	t.Cleanup(func() { m.inSite(t, m.adminSite("ams"), "drover delete networkpolicy nap") })
	denied := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		conn, err := m.Dialer(lab.ClientSite)(ctx, "tcp", net.JoinHostPort(n.pod.Address, "7000"))
		if err == nil {
			return errors.Join(errors.New("it accepts connections"), conn.Close())
		}
		return nil
	}
	eventually(t, "the policy holds", denied)
	n.sleep()
	require.NoError(t, denied())
	n.requireAsleep()
	n.askOn(n.dial("udp", n.pod.Address), "")
}

func TestAPacketThatArrivesWhileAPodFallsAsleepIsDelivered(t *testing.T) {
	m := begin(t)
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	udp := n.dial("udp", n.pod.Address)
	for _, point := range []string{"sleep.dumped", "sleep.committed"} {
		met := m.meet(t, "ams", point, func() { n.post(udp) })
		_, stderr, _ := m.drover(t, m.adminSite("ams"), "pod", "sleep", "nap")
		require.True(t, met(), stderr)
		assert.Equal(t, point == "sleep.dumped", strings.Contains(stderr, "it was interrupted by UDP from"), stderr)
		n.receive(udp)
		n.await("Running")
	}
	begun := time.Now()
	n.sleep()
	took := time.Since(begun)
	n.ask("")
	for step := range 20 {
		n.await("Running")
		tried := make(chan struct{})
		go func() { defer close(tried); _, _ = m.clients["ams"].SleepPod(t.Context(), "nap") }()
		<-time.After(took * time.Duration(step) / 20)
		n.askOn([]*napperConn{n.conn, udp}[step%2], "")
		<-tried
		n.ask("")
	}
	n.requireWhole()
}

func TestAnIdlePodFallsAsleepDespiteProbesAndScrapes(t *testing.T) {
	m := begin(t)
	const probes = `readinessProbe: {tcpSocket: {port: 7000}, periodSeconds: 1, failureThreshold: 1}, ` +
		`livenessProbe: {exec: {command: [python3, -c, pass]}, periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 1}`
	m.loadPython(t)
	m.applyAll(t, napperPod("nap", `drover.dev/sleep-after: 4s, drover.dev/sleep-ignore-ports: "9100"`, probes, "nodeName: ams"),
		napperPod("caller", "", "", "nodeName: fra"), `{apiVersion: v1, kind: Service, metadata: {name: nap}, spec: {selector: {app: nap}, ports: [{port: 7000}]}}`)
	t.Cleanup(func() { m.inSite(t, m.adminSite("ams"), "drover delete service nap") })
	n, caller := m.meetNapper(t, m.awaitSettled(t, "nap")), m.meetNapper(t, m.awaitSettled(t, "caller"))
	scrape := func() error {
		conn, err := m.Dialer(lab.ClientSite)(t.Context(), "tcp", net.JoinHostPort(n.pod.Address, "9100"))
		if err == nil {
			_, _ = fmt.Fprintln(conn, "GET")
			conn.Close()
		}
		return err
	}

	for request, why := range map[string]string{"spin 8": `it used \d+m of CPU`, "push " + caller.pod.Address + " 8": "UDP to " + caller.pod.Address + ":9"} {
		n.ask(request)
		n.await("Running")
		throughout(t, 7*time.Second, func() { require.Equal(t, "Running", n.get().Status) })
		assert.Regexp(t, `(?s)Status: +Running.*Sleeps after: +4s\nKept awake: .*: `+why, m.do(t, "nyc", "pod", "describe", "nap"))
		eventually(t, "it sleeps", func() error {
			_, _ = scrape(), m.do(t, "nyc", "pod", "logs", "nap")
			if p := n.get(); p.Phase != api.PodSleeping {
				return fmt.Errorf("%+v", p.Sleep)
			}
			return nil
		})
	}
	n.await("Sleeping")
	assert.ErrorIs(t, scrape(), syscall.ECONNREFUSED)
	n.requireAsleepFor(3 * time.Second)

	t.Log("it keeps its name and its Service")
	n.asks++
	assert.Equal(t, fmt.Sprint(n.run, " ", n.asks, " ok"), caller.ask("call nap 7000"))
	n.await("Running")
	n.await("Sleeping")
	caller.sleep()
	m.do(t, "ams", "migrate", "caller", "--to", "nyc")
	n.asks++
	assert.Equal(t, fmt.Sprint(n.run, " ", n.asks, " ok"), caller.ask("call nap 7000"), "both asleep, and one has moved")
	assert.Zero(t, n.get().Restarts())
}

// The probes of databases often start a whole runtime. This one runs during many samples of the pod's CPU time.
func TestACostlyProbeLetsAPodSleep(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	m.applyAll(t, napperPod("nap", "drover.dev/sleep-after: 4s",
		`readinessProbe: {exec: {command: [python3, -c, "while __import__('time').process_time() < 0.5: pass"]}, periodSeconds: 1, timeoutSeconds: 60}`, "nodeName: ams"))
	(&napper{t: t, m: m, pod: api.Pod{Name: "nap"}}).await("Sleeping")
}

func TestASleepingPodMovesWithoutWaking(t *testing.T) {
	m := begin(t)
	m.cordonServer(t)
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	n.conn.keepAlive(t)
	n.sleep()
	since := n.get().Sleep.Since
	requireAsleepOn := func(node string) {
		t.Helper()
		n.await("Sleeping")
		eventually(t, "its node has looked at it", func() error {
			if p := n.get(); p.Node != node || !p.Sleep.Since.Equal(since) {
				return fmt.Errorf("on %s: %+v", p.Node, p.Sleep)
			}
			return nil
		})
		n.requireAsleep()
	}
	assert.Contains(t, m.do(t, "ams", "migrate", "nap", "--to", "fra", "--dry-run"), "moves without waking")
	assert.Contains(t, m.do(t, "ams", "migrate", "nap", "--to", "fra"), "nap has moved to fra in its sleep")
	requireAsleepOn("fra")
	m.awaitOutput(t, "ams", ` nap +ams +fra .* asleep `, "migration", "ls")
	m.awaitGone(t, "ams", n.pod.UID)
	m.opened(t, "ams", "fra")
	m.do(t, "ams", "node", "cordon", "ams")
	m.do(t, "ams", "node", "drain", "fra")
	m.do(t, "ams", "node", "uncordon", "ams")
	m.do(t, "ams", "node", "uncordon", "fra")
	requireAsleepOn("nyc")
	n.requireAsleepFor(5 * time.Second)
	n.requireWhole()

	udp := n.dial("udp", n.pod.Address)
	for i, point := range []string{"source.presync", "source.dumped", "target.gate", "target.complete"} {
		t.Log("a datagram at", point)
		from, to := n.await("Running").Node, lab.SiteNames(3)[i%2]
		n.sleep()
		at := map[bool]string{true: from, false: to}[strings.HasPrefix(point, "source")]
		met := m.meet(t, at, point, func() { n.post(udp) })
		m.do(t, "ams", "migrate", "nap", "--to", to)
		require.True(t, met())
		n.receive(udp)
		assert.Equal(t, to, n.await("Running").Node)
	}
	n.requireWhole()
}

func TestASleepingPodOutlivesItsAgentAndItsHost(t *testing.T) {
	m := begin(t)
	n := m.napper(t, "ams", napperPod("nap", "", "volumeMounts: [{name: data, mountPath: /data}]", "volumes: [{name: data, emptyDir: {}}]"))
	udp := n.dial("udp", n.pod.Address)
	assert.Equal(t, "1", n.ask("sqlite /data/db"))

	t.Log("packets wait for the agent")
	n.sleep()
	require.NoError(t, m.StopAgent(t.Context(), "ams"))
	n.send(udp, "")
	throughout(t, time.Second, func() { require.Empty(t, m.copies(t, n.pod.UID)) })
	require.NoError(t, m.StartAgent(t.Context(), "ams"))
	n.receive(udp)

	for _, point := range []string{"sleep.dumped", "sleep.committed", "wake.gate", "wake.resumed"} {
		t.Log("the agent dies at", point)
		n.await("Running")
		met := m.meet(t, "ams", point, func() { m.kill(t, "ams") })
		_, _ = m.clients["ams"].SleepPod(t.Context(), "nap")
		n.send(udp, "")
		n.receive(udp)
		require.True(t, met())
		m.awaitWhole(t)
	}

	t.Log("a reboot")
	n.sleep()
	m.crash(t, "ams")
	m.boot(t, "ams")
	m.awaitWhole(t)
	n.await("Sleeping")
	n.requireAsleepFor(2 * time.Second)
	n.requireWhole()
	assert.Equal(t, "2", n.ask("sqlite /data/db"))
	assert.Zero(t, n.await("Running").Restarts())

	t.Log("without a quorum")
	n.sleep()
	m.cutOff(t, "ams")
	local, err := m.Dialer("ams")(t.Context(), "udp", net.JoinHostPort(n.pod.Address, "7000"))
	require.NoError(t, err)
	n.askOn(newNapperConn(t, local), "")
	m.healLinks(t)
	m.awaitWhole(t)

	t.Log("memory that may have run is not used again")
	n.sleep()
	since := time.Now()
	met := m.meet(t, "ams", "wake.resumed", func() { m.crash(t, "ams") })
	n.send(udp, "")
	eventually(t, "the host is down", func() error {
		if _, err := m.Socket("ams"); err == nil {
			return fmt.Errorf("it is up")
		}
		return nil
	})
	require.True(t, met())
	m.boot(t, "ams")
	m.awaitWhole(t)
	m.awaitEvents(t, "ams", since, "WakeFailed nap: the host went down while it woke")
	n.await("Running")
	m.awaitOutput(t, m.adminSite("ams"), "(?s)listening.*listening", "pod", "logs", "nap")
	assert.NotEqual(t, n.run, m.meetNapper(t, n.pod).run)
}

func TestAFailedWakeIsReportedAndStartsNothing(t *testing.T) {
	m := begin(t)
	since := time.Now()
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	n.sleep()
	m.wrapCRIU(t, "ams", `case "$*" in *swrk*) exit 1;; esac`)
	udp := n.dial("udp", n.pod.Address)
	n.send(udp, "")
	p := n.await(api.WakeFailed)
	assert.False(t, p.Ready())
	assert.Contains(t, p.Reason, "drover pod stop nap")
	_, stderr, exit := m.drover(t, m.adminSite("ams"), "pod", "wake", "nap")
	assert.NotZero(t, exit)
	assert.Contains(t, stderr, "the agent keeps trying")
	m.awaitEvents(t, "ams", since, "WakeFailed nap: it stays asleep")
	m.unwrapCRIU(t, "ams")
	n.receive(udp)
	n.requireWhole()

	t.Log("a failed wake leaves the memory as it was")
	n.sleep()
	m.wrapCRIU(t, "ams", `case "$*" in *swrk*) exit 1;; esac`)
	_, stderr, _ = m.drover(t, m.adminSite("ams"), "pod", "wake", "nap")
	require.Contains(t, stderr, "the agent keeps trying")
	eventually(t, "it moves", func() error { _, err := m.migrate(t.Context(), t, "ams", "nap", "fra"); return err })
	m.unwrapCRIU(t, "ams")
	n.requireWhole()
	m.do(t, "ams", "migrate", "nap", "--to", "ams")

	t.Log("a pod that its agent can't take over")
	n.sleep()
	record := "/var/lib/drover/sleep/" + p.UID + "/asleep.json"
	m.inSite(t, "ams", fmt.Sprintf("cp %s /run/record && echo damage >%[1]s", record))
	m.kill(t, "ams")
	m.awaitWhole(t)
	assert.Contains(t, n.await(api.WakeFailed).Reason, "asleep.json")
	m.inSite(t, "ams", "cat /run/record >"+record+" && rm /run/record")
	n.await("Sleeping")
	n.requireWhole()

	t.Log("damage is found by a move, and again after a reboot")
	n.sleep()
	m.inSite(t, "ams", "printf damage | dd of=/var/lib/drover/sleep/"+p.UID+"/data/pages/pages bs=1 seek=1000000 conv=notrunc,fsync")
	_, err := m.migrate(t.Context(), t, "ams", "nap", "fra")
	require.ErrorContains(t, err, "is damaged")
	n.await(api.WakeFailed)
	m.crash(t, "ams")
	m.boot(t, "ams")
	m.awaitWhole(t)
	n.await(api.WakeFailed)
	_, stderr, _ = m.drover(t, m.adminSite("ams"), "pod", "wake", "nap")
	assert.Contains(t, stderr, "is damaged")
	require.Empty(t, m.copies(t, p.UID))
	m.do(t, "ams", "pod", "stop", "nap")
	m.awaitEvents(t, "ams", since, "EndedAsleep nap")
	m.do(t, "ams", "pod", "start", "nap")
	m.awaitOutput(t, m.adminSite("ams"), "(?s)listening.*listening", "pod", "logs", "nap")
}

func TestAFullDiskLeavesAPodAwake(t *testing.T) {
	m := begin(t)
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	m.inSite(t, "ams", "mount -t tmpfs -o size=4m full /var/lib/drover/sleep")
	t.Cleanup(func() { m.inSite(t, "ams", "umount /var/lib/drover/sleep") })
	m.refused(t, "it stays awake", m.adminSite("ams"), "pod", "sleep", "nap")
	n.requireWhole()
	assert.Empty(t, m.inSite(t, "ams", "ls /var/lib/drover/sleep"))
}

func TestASleepingPodWakesOnAFullDisk(t *testing.T) {
	m := ownLab(t, lab.Options{Name: fullName, Sites: 2, Hosts: map[string]lab.Host{"ams": {Disk: 512 << 20}}})
	n := m.napper(t, "ams", napperPod("nap", "", "", ""))
	n.sleep()
	m.inSite(t, "ams", "cd /var/lib/drover; timeout 10 sh -c 'until [ -e sleep.ballast ]; do sleep 0.1; done' && ! cat /dev/zero >full && sync -f . && ! cat /dev/zero >>full")
	n.requireWhole()
	m.refused(t, "it stays awake", "ams", "pod", "sleep", "nap")
	n.requireWhole()
}

func TestAPodWakesWhereThereIsMemory(t *testing.T) {
	m := begin(t)
	m.cordonServer(t)
	since := time.Now()
	node, err := m.clients["ams"].GetNode(t.Context(), "ams")
	require.NoError(t, err)
	most := fmt.Sprintf("resources: {requests: {memory: %d}}", node.Capacity.MemoryBytes*2/3)
	n := m.napper(t, "ams", napperPod("nap", `drover.dev/sleep-lends-memory: "true"`, most, ""))
	other := []byte(napperPod("other", "", most, ""))
	_, err = m.clients["ams"].RunPod(t.Context(), other, "ams")
	require.ErrorContains(t, err, "memory")
	n.sleep()
	eventually(t, "its memory is free", func() error { _, err := m.clients["ams"].RunPod(t.Context(), other, "ams"); return err })

	n.askOn(n.dial("udp", n.pod.Address), "")
	assert.NotEqual(t, "ams", n.await("Running").Node)
	n.requireWhole()
	m.awaitEvents(t, "ams", since, "NeedsRoom nap: it can't wake on ams: it requests")

	t.Log("on request, and with nowhere to go")
	m.opened(t, "fra", "nyc")
	for _, closed := range []bool{false, true} {
		n.sleep()
		m.do(t, "ams", "migrate", "nap", "--to", "ams")
		if closed {
			m.do(t, "ams", "node", "cordon", "fra")
			m.do(t, "ams", "node", "cordon", "nyc")
		}
		assert.Equal(t, closed, m.do(t, "fra", "pod", "wake", "nap") == "nap is awake on ams\n")
	}
	m.awaitEvents(t, "ams", since, "Overcommitted nap")
	n.requireWhole()
}

func TestASleepingPodOnAHostThatIsOutOfMemory(t *testing.T) {
	m := begin(t)
	since := time.Now()
	m.loadPython(t)
	m.applyAll(t, "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: naps}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}",
		napperPod("db", "", "volumeMounts: [{name: data, mountPath: /data}]", "nodeName: ams, volumes: [{name: data, persistentVolumeClaim: {claimName: naps}}]"))
	t.Cleanup(func() {
		m.inSite(t, m.adminSite("ams"), "drover delete pvc naps")
		eventually(t, "removing the volume", func() error { return m.clients["ams"].RemoveVolume(context.Background(), "naps") })
	})
	db, n := m.meetNapper(t, m.awaitSettled(t, "db")), m.napper(t, "ams", napperPod("nap", "", "", ""))
	db.sleep()
	n.sleep()
	m.inSite(t, "ams", "sed 's/^MemAvailable:.*/MemAvailable: 1024 kB/' /proc/meminfo >/run/meminfo && mount --bind /run/meminfo /proc/meminfo")
	t.Cleanup(func() { m.inSite(t, "ams", "umount /proc/meminfo && rm /run/meminfo") })

	n.requireWhole()
	assert.NotEqual(t, "ams", n.await("Running").Node)
	m.awaitEvents(t, "ams", since, "NeedsRoom nap: it can't wake on ams: 1 MiB of memory are available")

	t.Log("a pod with a volume waits to shut down, until the user gives that up")
	m.refused(t, "it must wake to shut down", m.adminSite("ams"), "pod", "stop", "db")
	throughout(t, 3*time.Second, func() { require.False(t, db.requireAsleep().Sleep.NeedsRoom, "a refused stop must not move it") })
	_, stderr, _ := m.drover(t, m.adminSite("ams"), "delete", "pod", "db")
	assert.Contains(t, stderr, "it is marked as deleted")
	db.await("Terminating")
	eventually(t, "it is ended", func() error { return m.clients["ams"].StopPod(t.Context(), "db", 0) })
	m.awaitEvents(t, "ams", since, "WakeBlocked db: it must wake to shut down", "EndedAsleep db")
	m.awaitGone(t, "ams", db.pod.UID)
}

func TestOtherFeaturesKnowSleepingPods(t *testing.T) {
	m := begin(t)
	admin := m.adminSite("ams")
	const mount, volume = "volumeMounts: [{name: data, mountPath: /data}]", "nodeName: ams, volumes: [{name: data, persistentVolumeClaim: {claimName: naps}}]"
	const claim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: naps}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"
	m.loadPython(t)
	m.applyAll(t, claim, napperPod("nap", "", mount, volume))
	t.Cleanup(func() {
		m.inSite(t, admin, "drover delete pod/nap pvc/naps")
		eventually(t, "removing the volume", func() error { return m.clients["ams"].RemoveVolume(context.Background(), "naps") })
	})
	n := m.meetNapper(t, m.awaitSettled(t, "nap"))
	n.sleep()

	t.Log("what needs the running pod is refused, and an export does not")
	m.refused(t, "is asleep", admin, "checkpoint", "create", "nap")
	m.inSite(t, admin, "drover volume export naps - | tar t")
	assert.Regexp(t, "^wrote [^;]*$", m.do(t, admin, "volume", "export", "naps", filepath.Join(t.TempDir(), "naps.tar")), "nothing was paused")
	eventually(t, "a standby is refused", func() error {
		if _, stderr, _ := m.drover(t, admin, "pod", "replicate", "nap"); !strings.Contains(stderr, "is asleep") {
			return fmt.Errorf("it says %q", stderr)
		}
		return nil
	})
	n.requireAsleep()

	t.Log("a pod that shares its volume wakes it, and keeps it awake")
	m.run(t, "ams", []byte(napperPod("guest", "", mount, volume)))
	n.requireWokenBy("the start of pod guest")
	m.refused(t, "it shares a volume with pod guest", admin, "pod", "sleep", "nap")
	m.do(t, "ams", "pod", "rm", "guest")

	t.Log("an update lets it shut down")
	n.sleep()
	m.applyAll(t, napperPod("nap", "", mount+", env: [{name: VERSION, value: two}]", volume))
	m.awaitOutput(t, admin, fmt.Sprint("two ", n.run, " ", n.asks), "pod", "exec", "nap", "--", "python3", "-c", "import os; print(os.environ.get('VERSION'), open('/data/saved').read())")
	n = m.meetNapper(t, m.awaitSettled(t, "nap"))
	n.sleep()
	m.do(t, "ams", "pod", "stop", "nap")
	assert.Contains(t, m.do(t, "ams", "pod", "logs", "nap"), "goodbye after 1")
	m.do(t, "ams", "pod", "start", "nap")

	t.Log("so does a restart under a disruption budget")
	m.applyAll(t, napperPod("twin", "", "", ""),
		`{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: naps}, spec: {minAvailable: 1, selector: {matchExpressions: [{key: app, operator: Exists}]}}}`)
	m.awaitSettled(t, "twin")
	n = m.meetNapper(t, m.awaitSettled(t, "nap"))
	n.sleep()
	m.do(t, "ams", "migrate", "nap", "--to", "fra", "--restart")
	m.awaitOutput(t, admin, fmt.Sprint(n.run, " ", n.asks), "pod", "exec", "nap", "--", "python3", "-c", "print(open('/data/saved').read())")
	m.do(t, "ams", "delete", "pdb/naps", "pod/twin")

	t.Log("harms, standbys and host paths")
	n = m.napper(t, "ams", napperPod("db", "", "", ""))
	n.ask("sqlite /tmp/db")
	m.refused(t, "move.drover.dev/accept: sqlite", admin, "pod", "sleep", "db")
	m.do(t, "ams", "pod", "replicate", "db")
	m.refused(t, "it has a standby", admin, "pod", "sleep", "db")
	_, err := m.clients["ams"].RunPod(t.Context(), []byte(napperPod("x", "drover.dev/sleep-after: 5m", mount, "volumes: [{name: data, hostPath: {path: /tmp}}]")), "ams")
	require.ErrorContains(t, err, "the pod can't sleep: its volume data is the hostPath")
}

func TestSleepingPodsMoveAsAGroupAndFailOver(t *testing.T) {
	m := begin(t)
	a, b := m.napper(t, "ams", napperPod("a", "drover.dev/failover: restart", "", "")), m.napper(t, "ams", napperPod("b", "", "", ""))
	a.sleep()
	m.do(t, "ams", "migrate", "-l", "app in (a,b)", "--to", "nyc")
	assert.Equal(t, "nyc", a.await("Sleeping").Node)
	a.requireWhole()
	b.requireWhole()

	a.sleep()
	m.cutOff(t, "nyc")
	eventually(t, "it restarts", func() error {
		if p := a.get(); p.Node == "nyc" || p.Phase != api.PodRunning {
			return fmt.Errorf("%s on %s", p.Status, p.Node)
		}
		return nil
	})
	stale, err := m.Dialer("nyc")(t.Context(), "udp", net.JoinHostPort(a.pod.Address, "7000"))
	require.NoError(t, err)
	a.send(newNapperConn(t, stale), "")
	throughout(t, 2*time.Second, func() { require.NotContains(t, m.copies(t, a.pod.UID), "nyc", "its old node has no lease") })
	m.healLinks(t)
	m.awaitGone(t, "nyc", a.pod.UID)
	assert.Contains(t, a.get().Origin.Lost, "its memory")
}
