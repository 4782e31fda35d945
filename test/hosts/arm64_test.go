//go:build hosts

package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// The arm64 hosts. Pointers are signed with QEMU's own algorithm, because it emulates Arm's very slowly.
var (
	raspberryPi4 = model{kind: armHost, cpu: "cortex-a72"}
	raspberryPi5 = model{kind: armHost, cpu: "cortex-a76", kernel: "-16k"}
	// cloudCPU has SVE, pointer authentication and branch target checks.
	cloudCPU = model{kind: armHost, cpu: "max,sve256=on,pauth-impdef=on,sme=off"}
)

func TestARM64WithPagesOf4KiB(t *testing.T) {
	runSteps(t, newWorldOf(t, raspberryPi4, raspberryPi4, packARM).armSteps())
}

// This CPU is emulated several times slower, so it gets only the steps that depend on it.
func TestARM64WithSVE(t *testing.T) {
	w := newWorldOf(t, cloudCPU, cloudCPU, packARM)
	runSteps(t, []step{
		{"install the packages", w.installBoth},
		{"join both into a mesh", w.join},
		{"SVE registers are kept", w.keepVectors},
		{"run a Redis, which signs its pointers", w.runPod},
		{"it keeps its branch protection", w.keepBranchProtection},
		{"no kernel complained", w.oopses},
	})
}

func TestARM64WithPagesOf16KiB(t *testing.T) {
	w := newWorldOf(t, raspberryPi5, raspberryPi5, packARM)
	require.Equal(t, "16384", must(t, w.h1, "getconf PAGESIZE"))
	runSteps(t, w.armSteps())
}

func (w *world) armSteps() []step {
	return []step{
		{"install the packages", w.installBoth},
		{"join both into a mesh", w.join},
		{"run a Redis, with a client connected", w.runPod},
		{"move it in each mode", w.moveInEachMode},
		{"restore a checkpoint", w.restoreCheckpoint},
		{"move two containers and a volume", w.moveContainers},
		{"writes are tracked", w.trackWrites},
		{"sleeping calls continue", w.keepWaits},
		{"sockets, terminals, events and signals are kept", w.keepTaskState},
		{"only the documented values change", w.keepValues},
		{"fail over to a standby", w.failOver},
		{"no kernel complained", w.oopses},
	}
}

// packARM makes the cargo of an arm64 guest: the packages as a user builds them, and the pods.
func packARM(ctx context.Context, dir string) error {
	progress := func(line string) { say("%s", line) }
	if err := run(ctx, "make", "-C", "../..", "deb", "ARCH=arm64", "DEB_DIR="+dir); err != nil {
		return err
	}
	redis, err := workload.ForeignImage(ctx, progress, "arm64", "redis-server")
	if err != nil {
		return err
	}
	python, err := workload.ForeignImage(ctx, progress, "arm64", "python3")
	if err != nil {
		return err
	}
	for _, program := range []string{"memtouch", "vectors"} {
		if _, err := workload.ForeignProgramImage(ctx, dir, program, "arm64"); err != nil {
			return err
		}
	}
	return errors.Join(
		lean(redis, "usr/bin/redis-server", filepath.Join(dir, "redis.tar")),
		os.WriteFile(filepath.Join(dir, "redis.yaml"), workload.Redis, 0o600),
		packScripts(ctx, python, filepath.Join(dir, "python")),
	)
}

// installPackages installs drover and its CRIU from the cargo.
const installPackages = `tar --extract --file /dev/vdb --directory /root
	DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet=2 --no-install-recommends /root/*.deb
	drover doctor`

func (w *world) installBoth(t *testing.T) {
	w.mustOnBoth(t, installPackages)
	require.Regexp(t, `architecture +ok +arm64 with \d+ KiB pages`, must(t, w.h1, "drover doctor"))
}

func (w *world) moveInEachMode(t *testing.T) {
	from, to := w.h1, w.h2
	for _, mode := range []string{"stop-copy", "pre-copy", "post-copy", "hybrid"} {
		report := ask[api.Report](t, from, "drover migrate redis --downtime-budget 5s --to "+to.name+" --mode "+mode)
		require.Equal(t, mode, report.Mode)
		require.Empty(t, report.Warnings)
		w.awaitPod(t, to)
		requireCounting(t, w.counter)
		from, to = to, from
	}
	w.stopClient(t)
}

// redis sends a command to the Redis from a guest, and returns the first line of the answer.
func (w *world) redis(t *testing.T, from *guest, command string) (answer string) {
	t.Helper()
	eventually(t, "the Redis answers", func() (err error) {
		answer, err = from.shell.run(t.Context(), fmt.Sprintf(`exec 3<>/dev/tcp/%s/6379; printf '%s\r\n' >&3; read -r -t 60 line <&3; echo $line`, w.address, command))
		return err
	})
	return strings.TrimSpace(answer)
}

func (w *world) restoreCheckpoint(t *testing.T) {
	require.Equal(t, ":1", w.redis(t, w.h1, "INCR saved"))
	must(t, w.h1, "drover checkpoint create redis --name one")
	require.Equal(t, ":2", w.redis(t, w.h1, "INCR saved"))
	must(t, w.h1, "drover checkpoint restore one --to h2")
	w.awaitPod(t, w.h2)
	require.Equal(t, ":2", w.redis(t, w.h1, "INCR saved"))
	must(t, w.h1, "drover checkpoint rm one; drover pod rm redis")
}

// moveContainers moves private memory, shared memory and files that are written all the time.
func (w *world) moveContainers(t *testing.T) {
	must(t, w.h1, "drover image load memtouch /root/memtouch.tar")
	runManifest(t, w.h1, memtouchPod("two", "persistentVolumeClaim: {claimName: data}",
		`-memory, "8388608", -rate, "20"`, `-memory, "4194304", -rate, "5", -files, "4", -in, /data`))
	runManifest(t, w.h1, memtouchPod("shared", "emptyDir: {}", `-memory, "20975616", -rate, "20", -in, anonymous`, `-memory, "4198400", -rate, "20", -in, sysv`))
	for _, name := range []string{"two", "shared"} {
		requireIntact(t, w.h1, name)
		must(t, w.h1, "drover migrate "+name+" --to h2 --downtime-budget 5s")
		requireIntact(t, w.h2, name)
		must(t, w.h1, "drover migrate "+name+" --to h1 --mode hybrid")
		requireIntact(t, w.h1, name)
		must(t, w.h1, "drover pod rm "+name)
	}
}

const vectorsPod = `{apiVersion: v1, kind: Pod, metadata: {name: vectors}, spec: {
	terminationGracePeriodSeconds: 0, restartPolicy: Never, containers: [{name: main, image: vectors, command: [/vectors],
		resources: {limits: {cpu: 100m}}}]}}` // the agent needs the rest of the one emulated CPU

// requireVectors waits until that pod has checked its registers some more.
func requireVectors(t *testing.T, g *guest) {
	t.Helper()
	before := strings.Count(must(t, g, "drover pod logs vectors"), "checked")
	eventually(t, "the pod checks its registers", func() error {
		log := must(t, g, "drover pod logs vectors")
		require.NotContains(t, log, "FAILED")
		if strings.Count(log, "checked") < before+6 {
			return errors.New("it has stopped: " + log[max(0, len(log)-500):])
		}
		return nil
	})
}

func (w *world) keepVectors(t *testing.T) {
	must(t, w.h1, "drover image load vectors /root/vectors.tar")
	runManifest(t, w.h1, vectorsPod)
	requireVectors(t, w.h1)
	for _, command := range []string{"checkpoint create vectors", "migrate vectors --to h2 --downtime-budget 5s", "migrate vectors --to h1 --mode stop-copy"} {
		must(t, w.h1, "drover "+command)
		requireVectors(t, w.h1)
	}
	must(t, w.h1, "drover pod rm vectors")
}

func (w *world) keepBranchProtection(t *testing.T) {
	guarded := func(g *guest) string {
		return must(t, g, fmt.Sprintf("grep --count '^VmFlags:.* bt' /proc/%d/smaps", w.awaitPod(t, g).Containers[0].PID))
	}
	before := guarded(w.h1)
	must(t, w.h1, "drover migrate redis --to h2 --downtime-budget 30s")
	require.Equal(t, before, guarded(w.h2))
	w.stopClient(t)
}

// failOver cuts the power of the second host, which is no server.
func (w *world) failOver(t *testing.T) {
	const policy = `s|^  name: redis$|&\n  annotations: {drover.dev/failover: standby, drover.dev/standby-every: 10s}|`
	must(t, w.h1, "sed '"+policy+"' /root/redis.yaml | drover pod run --node h2 -f -")
	w.address = w.awaitPod(t, w.h2).Address
	require.Equal(t, ":1", w.redis(t, w.h1, "INCR kept"))
	for range 2 { // the first may have begun before that
		before := w.pod(t, w.h1).Standby
		eventually(t, "the standby is renewed", func() error {
			if now := w.pod(t, w.h1).Standby; !now.Taken.After(before.Taken) {
				return errors.New(now.Problem)
			}
			return nil
		})
	}
	require.NoError(t, w.h2.kill())
	w.awaitPod(t, w.h1)
	require.Equal(t, ":2", w.redis(t, w.h1, "INCR kept"))
}
