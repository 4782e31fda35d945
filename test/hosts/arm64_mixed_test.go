//go:build hosts

package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/workload"
)

// become boots the second host again, as another machine of its architecture.
func (w *world) become(t *testing.T, m model) {
	t.Helper()
	must(t, w.h2, "systemctl poweroff")
	require.NoError(t, w.h2.halt(t.Context()))
	w.h2.cpu, w.h2.kernel = m.cpu, m.kernel
	require.NoError(t, w.h2.boot(t.Context(), false))
	w.awaitMesh(t)
}

// refused returns what a command says when it fails for a precondition.
func refused(t *testing.T, g *guest, command string) string {
	t.Helper()
	said := must(t, g, command+" 2>&1 && exit 1 || echo exit code $?")
	require.Contains(t, said, "exit code 6")
	return said
}

func TestARM64BetweenCPUs(t *testing.T) {
	w := newWorldOf(t, raspberryPi4, raspberryPi5, packARM)
	runSteps(t, []step{
		{"install the packages", w.installBoth},
		{"join both into a mesh", w.join},
		{"run a Redis", w.runPod},
		{"other pages are refused", func(t *testing.T) {
			w.stopClient(t)
			require.Contains(t, refused(t, w.h1, "drover migrate redis --to h2"), "4k-pages")
		}},
		{"it moves to a CPU that signs pointers", func(t *testing.T) {
			w.become(t, cloudCPU)
			w.countAnew(t, w.h1)
			report := ask[api.Report](t, w.h1, "drover migrate redis --to h2 --downtime-budget 5s")
			require.Contains(t, string(report.Notes), "can move back only with --restart")
			w.stopClient(t)
		}},
		{"a CPU with fewer features is refused", func(t *testing.T) {
			require.Regexp(t, "(?s)CPU lacks.*128-bit-sve.*--restart", refused(t, w.h1, "drover migrate redis --to h1"))
			require.Contains(t, refused(t, w.h1, "drover node drain h2"), "CPU lacks")
			require.Contains(t, must(t, w.h1, "drover node uncordon h2; drover node describe h2"), "pointer-auth-vendor00-52")
		}},
		{"Debian's CRIU is refused with SVE", func(t *testing.T) {
			must(t, w.h2, `apt-get install --yes --quiet=2 --no-install-recommends criu; apt-get remove --yes --quiet=2 drover-criu; systemctl restart drover-agent`)
			w.awaitMesh(t)
			require.Regexp(t, `(?s)SVE.*drover-criu.*arm64\.nosve`, refused(t, w.h2, "drover doctor"))
			require.Regexp(t, `(?s)SVE registers.*drover-criu`, refused(t, w.h2, "drover checkpoint create redis"))
			w.countAnew(t, w.h1)
			w.stopClient(t)
		}},
		{"it restarts on the CPU with fewer features", func(t *testing.T) {
			must(t, w.h1, "drover migrate redis --to h1 --restart")
			w.awaitPod(t, w.h1)
			require.Equal(t, "+PONG", w.redis(t, w.h1, "PING"))
		}},
		{"no kernel complained", w.oopses},
	})
}

// packForMixedMesh gives a guest its packages and a memtouch.
func packForMixedMesh(ctx context.Context, dir string) error {
	arch := filepath.Base(dir)
	if _, err := workload.ForeignProgramImage(ctx, dir, "memtouch", arch); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, "memtouch")); err != nil {
		return err
	}
	return run(ctx, "make", "-C", "../..", "deb", "ARCH="+arch, "DEB_DIR="+dir)
}

// deployment has two replicas of memtouch, which prefer different nodes.
const deployment = `drover apply -f - <<'END'
{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {replicas: 2, selector: {matchLabels: {app: %[1]s}}, template: {
  metadata: {labels: {app: %[1]s}},
  spec: {terminationGracePeriodSeconds: 0, containers: [{name: main, image: memtouch, command: [/memtouch, -tick, 500ms, -memory, "4096"]}]}}}}
END
drover rollout status deployment/%[1]s >&2
drover pod ls --selector app=%[1]s`

// nodesOf deploys it under a name, and returns where the replicas run.
func (w *world) nodesOf(t *testing.T, name string) (nodes []string) {
	t.Helper()
	must(t, w.h1, fmt.Sprintf(deployment, name))
	for _, p := range ask[struct{ Pods []api.Pod }](t, w.h1, "drover pod ls --selector app="+name).Pods {
		require.Equal(t, api.PodRunning, p.Phase)
		nodes = append(nodes, p.Node)
	}
	must(t, w.h1, "drover delete deployment/"+name)
	return nodes
}

func TestARM64BesideAMD64(t *testing.T) {
	w := newWorldOf(t, model{kind: plainHost, cpu: full}, raspberryPi4, packForMixedMesh)
	runSteps(t, []step{
		{"install the packages", func(t *testing.T) { w.mustOnBoth(t, installPackages) }},
		{"join both into a mesh", w.join},
		{"pods run only where their image does", func(t *testing.T) {
			must(t, w.h2, "drover image load memtouch /root/memtouch.tar")
			require.Equal(t, []string{"h2", "h2"}, w.nodesOf(t, "arm"))
			must(t, w.h1, "drover pod run -f - <<'END'\n"+memtouchPod("db", "persistentVolumeClaim: {claimName: data}", `-memory, "4096"`)+"\nEND")
			require.Equal(t, "h2", ask[api.Pod](t, w.h1, "drover pod get db").Node)
		}},
		{"each node runs its own build of a name", func(t *testing.T) {
			must(t, w.h1, "drover image load memtouch /root/memtouch.tar")
			require.ElementsMatch(t, []string{"h1", "h2"}, w.nodesOf(t, "both"))
		}},
		{"no pod is sent to the other architecture", func(t *testing.T) {
			for _, command := range []string{"migrate db --to h1", "migrate db --to h1 --restart", "node drain h2", "pod replicate db"} {
				require.Contains(t, refused(t, w.h1, "drover "+command), "it is amd64, and the pod runs on arm64", command)
			}
		}},
		{"the refusal names a way that keeps the files", func(t *testing.T) {
			must(t, w.h2, "echo mine >/tmp/kept; drover cp /tmp/kept db:/data")
			require.Regexp(t, "drover pod stop db, and drover volume export data FILE.*drover volume import data FILE --node h1",
				refused(t, w.h1, "drover migrate db --to h1"))
			must(t, w.h1, `drover pod stop db; drover volume export data /tmp/data.tar; drover pod rm db; drover volume rm data
				drover volume import data /tmp/data.tar --node h1`)
			runManifest(t, w.h1, memtouchPod("db", "persistentVolumeClaim: {claimName: data}", `-memory, "4096"`))
			require.Equal(t, "mine", must(t, w.h1, "drover cp db:/data/kept /tmp >&2; cat /tmp/kept"))
		}},
		{"no kernel complained", w.oopses},
	})
}
