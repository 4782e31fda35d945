//go:build root

package host

import (
	"archive/tar"
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/drivertest"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/isolation"
	"github.com/drover-mesh/drover/volumes"
)

func TestMain(m *testing.M) { isolation.Main(m, "driver", nil) }

func TestConformance(t *testing.T) { drivertest.Run(t, newTestNode) }

// The agent watches that directory, to wake the supervisor.
func TestAnExitCreatesAFileOnceTheStatusShowsIt(t *testing.T) {
	n := newTestNode(t).(*testNode)
	runtime := n.open().runtime
	exits, err := fsnotify.NewWatcher()
	require.NoError(t, err)
	defer exits.Close()
	require.NoError(t, exits.Add(runtime.ExitDir()))

	p, _ := n.Start(`{apiVersion: v1, kind: Pod, metadata: {name: brief}, spec: {containers: [{name: app, image: shell, command: [/bin/sh, -c, "exit 3"]}]}}`)
	for timeout := time.After(time.Minute); ; {
		select {
		case e := <-exits.Events:
			status, err := runtime.Status(p.UID)
			require.NoError(t, err)
			if c := status.Containers[0]; e.Has(fsnotify.Create) && c.Phase == pod.Exited && c.ExitCode == 3 {
				return
			}
		case <-timeout:
			t.Fatal("no file was created after the exit")
		}
	}
}

// testNode implements [drivertest.Node] with runc.
type testNode struct {
	t      *testing.T
	node   *node.Node
	layers *volumes.Store
}

func newTestNode(t *testing.T) drivertest.Node {
	dir := "/var/tmp/" + isolation.Name() // writable layers need a disk
	n := &node.Node{Name: "ams", StateDir: dir, RunDir: "/run/drover"}
	require.NoError(t, n.MakeDirs())
	layers, err := volumes.OpenStore(n.StatePath(node.LayersDir))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, pod.RemoveCgroups(context.Background(), pod.Cgroupfs, "/"+isolation.Name()))
		for _, dir := range []string{n.StateDir, n.RunDir} {
			require.NoError(t, volumes.UnmountBelow(dir))
			require.NoError(t, os.RemoveAll(dir))
		}
	})
	return &testNode{t, n, layers}
}

func (n *testNode) Open() driver.Driver { return n.open() }

func (n *testNode) open() *Driver {
	runtime, err := pod.Open(pod.Config{
		StateDir: n.node.StatePath(node.RuntimeDir), RunDir: n.node.RunDir, CgroupParent: "/" + isolation.Name(), Log: slog.New(slog.DiscardHandler),
	})
	require.NoError(n.t, err)
	return New(n.node, runtime, n.layers, slog.New(slog.DiscardHandler))
}

func (n *testNode) Start(manifest string) (state.Pod, string) {
	t, d := n.t, n.open()
	m, err := pod.ParseManifest([]byte(manifest))
	require.NoError(t, err)
	p := state.Pod{Name: m.Name(), UID: "u1", Epoch: 1, Manifest: []byte(manifest), Needs: m.Needs(), Addr: netip.MustParseAddr("10.88.0.2")}
	image := n.loadShell()
	for _, c := range m.Containers() {
		p.Containers = append(p.Containers, state.Container{Name: c.Name, Init: c.Init, Layers: image.Layers})
	}
	const netns = "/run/netns/pod"
	require.NoError(t, exec.Command("ip", "netns", "add", "pod").Run())
	t.Cleanup(func() {
		require.NoError(t, d.Remove(context.Background(), p.UID))
		require.NoError(t, exec.Command("ip", "netns", "delete", "pod").Run())
	})
	require.NoError(t, d.Create(t.Context(), p, netns))
	for i, c := range p.Containers {
		require.NoError(t, d.runtime.Start(t.Context(), p.UID, c.Name))
		require.Eventually(t, func() bool {
			status, err := d.runtime.Status(p.UID)
			return err == nil && (!c.Init || status.Containers[i].Phase == pod.Exited)
		}, time.Minute, time.Millisecond)
	}
	return p, netns
}

// loadShell makes an image of this host's shell and its libraries.
func (n *testNode) loadShell() volumes.Image {
	libraries, err := exec.Command("ldd", "/bin/sh").Output()
	require.NoError(n.t, err)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, path := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), "/bin/sh") {
		content, err := os.ReadFile(path)
		require.NoError(n.t, err)
		require.NoError(n.t, w.WriteHeader(&tar.Header{Name: path[1:], Mode: 0o755, Size: int64(len(content))}))
		_, err = w.Write(content)
		require.NoError(n.t, err)
	}
	require.NoError(n.t, w.Close())
	images, err := n.layers.Load(n.t.Context(), volumes.LoadOptions{Name: "shell"}, &archive)
	require.NoError(n.t, err)
	return images[0]
}
