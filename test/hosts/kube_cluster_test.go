//go:build hosts

package hosts

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/internal/controlplane"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/workload"
)

// release is the commit from which the cluster is upgraded.
const release = "b805b1c0"

// cluster has two guests as its nodes. Its control plane is not emulated.
type cluster struct {
	hosts   world
	h1, h2  *guest
	network network

	dir, tools        string
	released, current string // what make kubernetes has built
	installed         string // the one of those whose kubectl plugin is used
	clients           map[app][]*workload.Counter
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	require.Zero(t, os.Geteuid(), "needs root: run make test-kubernetes-hosts")
	dir, err := os.MkdirTemp("", "drover-nodes-")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	c := &cluster{dir: dir, network: newNetwork(t), clients: map[app][]*workload.Counter{}}
	c.findPrograms(t)
	image, err := makeImage(t.Context(), kubernetesNode)
	require.NoError(t, err)
	c.writeCredentials(t)
	require.NoError(t, run(t.Context(), "./node-disk.sh", image.file(kubernetesNode.root), c.tools, dir,
		c.packImages(t), c.released+"/drover-image.tar", c.current+"/drover-image.tar"))
	say("the nodes' disk is built")

	c.startControlPlane(t)
	for i, g := range []**guest{&c.h1, &c.h2} {
		name := fmt.Sprint("h", i+1)
		*g = &guest{
			name: name, slot: i + 1, cpu: full + ",la57=off", image: image, disk: dir + "/disk.img", dir: dir,
			tap: c.network.addPort(t, name), clock: &slowClock{tscKHz: cpuKHz(t)},
		}
		t.Cleanup(func() { require.NoError(t, (*g).kill()) })
	}
	c.hosts = world{h1: c.h1, h2: c.h2}
	t.Cleanup(func() {
		if t.Failed() {
			c.tellAll()
		}
	})
	require.NoError(t, c.hosts.both(t.Context(), func(ctx context.Context, g *guest) error { return g.boot(ctx, true) }))
	return c
}

func (c *cluster) nodes() []*guest { return []*guest{c.h1, c.h2} }

func (c *cluster) findPrograms(t *testing.T) {
	t.Helper()
	cache, err := cacheDir()
	require.NoError(t, err)
	c.tools = cmp.Or(os.Getenv("TOOLS"), filepath.Join(cache, "../tools"))
	c.current, err = filepath.Abs("../../bin")
	require.NoError(t, err)
	require.FileExists(t, c.current+"/drover-image.tar", "run make test-kubernetes-hosts")
	build := exec.CommandContext(t.Context(), "../upgrade/release.sh", release, "kubernetes")
	build.Stderr = os.Stderr
	out, err := build.Output()
	require.NoError(t, err)
	c.released = strings.TrimSpace(string(out))
	c.installed = c.released
}

// setClocks puts the nodes' dates ahead. They fall behind all the time, and the API server would find a move's Reservation expired.
func (c *cluster) setClocks(t *testing.T) {
	t.Helper()
	c.hosts.mustOnBoth(t, fmt.Sprint("date --set=@", time.Now().Add(2*time.Minute).Unix()))
}

// writeCredentials writes those of the control plane, and those of the nodes into the subdirectory kubernetes.
func (c *cluster) writeCredentials(t *testing.T) {
	t.Helper()
	cr, err := controlplane.NewCredentials("east", netip.MustParseAddr(gateway), "h1", "h2")
	require.NoError(t, err)
	token, files := rand.Text(), cr.Files()
	files["tokens.csv"], files["kubernetes/token"] = token+",enforcer,enforcer,system:masters\n", token
	files["kubernetes/ca.crt"], files["kubernetes/admin.conf"] = cr.CA(), files["admin.conf"]
	files["kubernetes/h1.conf"], files["kubernetes/h2.conf"] = cr.KubeletConfig("h1"), cr.KubeletConfig("h2")
	for name, text := range files {
		path := filepath.Join(c.dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
}

// packImages returns the path of an archive with the images of the test's pods.
func (c *cluster) packImages(t *testing.T) string {
	t.Helper()
	var links []tar.Header
	for _, name := range []string{"sh", "sleep", "nc", "true", "cat", "grep", "sort"} {
		links = append(links, tar.Header{Typeflag: tar.TypeSymlink, Name: "bin/" + name, Linkname: "busybox"})
	}
	busybox, err := kubelab.ProgramLayer("busybox", c.tools+"/kubernetes/busybox/usr/bin/busybox", links...)
	require.NoError(t, err)
	debian, err := workload.Image(t.Context(), func(line string) { say("%s", line) }, "redis-server")
	require.NoError(t, err)
	require.NoError(t, lean(debian, "usr/bin/redis-server", c.dir+"/redis.tar"))
	redis, err := os.ReadFile(c.dir + "/redis.tar")
	require.NoError(t, err)
	archive, err := kubelab.Archive(
		kubelab.Image{Name: "localhost/pause:1", Layers: [][]byte{busybox}, Entrypoint: []string{"sleep", "inf"}},
		kubelab.Image{
			Name: "localhost/redis:1", Layers: [][]byte{busybox, redis},
			Entrypoint: []string{"redis-server", "--protected-mode", "no", "--dir", "/tmp", "--save", "", "--hz", "1"},
		},
	)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(c.dir+"/images.tar", archive, 0o600))
	return c.dir + "/images.tar"
}

func (c *cluster) startControlPlane(t *testing.T) {
	t.Helper()
	more := map[string][]string{
		// There is no kube-proxy beside it, so it must call webhooks at their endpoints.
		kubelab.APIServer:         {"--enable-aggregator-routing", "--token-auth-file=" + c.dir + "/tokens.csv"},
		kubelab.ControllerManager: {"--node-monitor-grace-period=" + patience.String()},
	}
	for _, argv := range controlplane.Commands(netip.MustParseAddr(gateway), c.dir, c.dir+"/etcd") {
		name := argv[0]
		log := filepath.Join(c.dir, name+".log")
		ctx, kill := context.WithCancel(context.Background()) // the test's own context ends before a failure is reported
		ended, err := spawn(c.command(ctx, append(argv, more[name]...)...), log)
		require.NoError(t, err)
		t.Cleanup(func() {
			kill()
			<-ended
			if t.Failed() {
				fmt.Printf("--- %s\n%s\n", name, tail(log, 5))
			}
		})
		if name == kubelab.APIServer {
			c.awaitKubectl(t, "get", "--raw=/readyz")
		}
	}
	c.apply(t, "nodes")
}

// command runs beside the control plane, as the cluster's administrator.
func (c *cluster) command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := c.network.command(ctx, argv...)
	cmd.Env = []string{
		"HOME=" + c.dir, "KUBECONFIG=" + c.dir + "/admin.conf",
		"PATH=" + c.installed + ":" + c.tools + "/kubernetes/etcd/usr/bin:" + c.tools + "/kubernetes/conda/bin",
	}
	return cmd
}

// try returns a command's standard output. The error holds all that it printed.
func (c *cluster) try(ctx context.Context, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var complaints strings.Builder
	cmd := c.command(ctx, argv...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(argv, " "), err, out, &complaints)
	}
	return strings.TrimSpace(string(out)), err
}

func (c *cluster) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.try(t.Context(), append([]string{"kubectl"}, args...)...)
	require.NoError(t, err)
	return out
}

// awaitKubectl repeats a command until it succeeds.
func (c *cluster) awaitKubectl(t *testing.T, args ...string) {
	t.Helper()
	eventually(t, "kubectl succeeds", func() error {
		_, err := c.try(t.Context(), append([]string{"kubectl"}, args...)...)
		return err
	})
}

func (c *cluster) apply(t *testing.T, manifest string) {
	t.Helper()
	c.kubectl(t, "apply", "--validate=false", "--filename=testdata/"+manifest+".yaml")
}

func (c *cluster) tellAll() {
	fmt.Println(c.try(context.Background(), "kubectl", "get", "nodes,pods,events", "--all-namespaces", "--request-timeout=1m"))
	c.hosts.tellAll("journalctl --no-pager --lines=60", "tail -n 80 /var/log/pods/drover-system_*/*/*.log")
}
