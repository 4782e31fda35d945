//go:build hosts

package hosts

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// memtouchPod returns a manifest with a container for each list of memtouch's arguments. All mount the volume data.
// They wake seldom, because the default would take all of an emulated CPU.
func memtouchPod(name, volume string, arguments ...string) string {
	var containers string
	for i, args := range arguments {
		containers += fmt.Sprintf(`{name: c%d, image: memtouch, command: [/memtouch, -tick, 500ms, -listen, ":%d", %s], volumeMounts: [{name: data, mountPath: /data}]}, `,
			i, firstPort+i, args)
	}
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {terminationGracePeriodSeconds: 0, containers: [%s], volumes: [{name: data, %s}]}}`,
		name, containers, volume)
}

// firstPort is where the first container of such a pod listens.
const firstPort = 7001

// runManifest starts a pod on a guest.
func runManifest(t *testing.T, g *guest, manifest string) {
	t.Helper()
	must(t, g, "drover pod run --node "+g.name+" -f - <<'END'\n"+manifest+"\nEND")
}

// requireIntact waits until each memtouch of a pod answers, and requires that all its pages are as it has written them.
func requireIntact(t *testing.T, g *guest, name string) {
	t.Helper()
	p := ask[api.Pod](t, g, "drover pod get "+name)
	for i := range p.Containers {
		var answer string
		eventually(t, name+" answers", func() (err error) {
			answer, err = g.shell.run(t.Context(), fmt.Sprintf("exec 3<>/dev/tcp/%s/%d && echo verify >&3 && head -n 1 <&3", p.Address, firstPort+i))
			return err
		})
		require.Regexp(t, `^[1-9]\d* 0\n$`, answer, "pages, and wrong ones")
		require.Zero(t, p.Containers[i].Restarts)
	}
}

// trackWrites moves an idle pod of 256 MiB, of which little is read while it stands still.
func (w *world) trackWrites(t *testing.T) {
	const size, page = 256 << 20, 4096
	must(t, w.h1, "echo 'log: {level: debug}' >>/etc/drover/agent.yaml; systemctl restart drover-agent; drover image load memtouch /root/memtouch.tar")
	w.awaitMesh(t)
	runManifest(t, w.h1, memtouchPod("idle", "emptyDir: {}", fmt.Sprintf(`-memory, "%d"`, size)))
	requireIntact(t, w.h1, "idle")
	must(t, w.h1, "drover migrate idle --to h2 --downtime-budget 5s")
	requireIntact(t, w.h2, "idle")
	read, err := strconv.Atoi(must(t, w.h1, `journalctl --unit drover-agent | grep pod=idle | sed -n 's/.*pages_read=\([0-9]*\).*/\1/p'`))
	require.NoError(t, err)
	say("%d of %d pages of 4 KiB were read in the pause", read, size/page)
	require.Less(t, read, size/page/16)
	require.NotContains(t, must(t, w.h1, "journalctl --unit drover-agent --output cat"), "more per GiB", "CRIU visits every page")
	must(t, w.h1, "drover pod rm idle; sed -i '$d' /etc/drover/agent.yaml; systemctl restart drover-agent")
	w.awaitMesh(t)
}
