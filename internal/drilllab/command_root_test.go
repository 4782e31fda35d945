//go:build root

package drilllab

import (
	"bufio"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
	"github.com/drover-mesh/drover/volumes/oci"
)

// workdir is a directory outside the checkout that holds the binary.
type workdir string

func (d workdir) path(name string) string { return filepath.Join(string(d), name) }

func (d workdir) command(t *testing.T, scenario string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), d.path("drover"), append([]string{"drill", "run", "--lab"}, args...)...)
	cmd.Dir, cmd.Stdin = string(d), strings.NewReader(scenario)
	cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+d.path("registry.crt"))
	return cmd
}

func (d workdir) drill(t *testing.T, exitCode int, scenario string, args ...string) (r report.Report) {
	cmd := d.command(t, scenario, append(args, "--output", "json")...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, _ := cmd.Output()
	require.Equal(t, exitCode, cmd.ProcessState.ExitCode(), "%s%s", &stderr, out)
	require.NoError(t, json.Unmarshal(out, &r))
	require.ErrorIs(t, openLabOf(cmd), lab.ErrNotUp)
	return r
}

func openLabOf(cmd *exec.Cmd) error {
	_, err := lab.Open(fmt.Sprint(namePrefix, cmd.Process.Pid))
	return err
}

// signal sends a signal to a drill that has reached its first step, and waits for its end.
func (d workdir) signal(t *testing.T, signal os.Signal) *exec.Cmd {
	cmd := d.command(t, "{name: idle, steps: [{wait: 5m}]}", "-")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), "Step 1 of 1") {
			require.NoError(t, openLabOf(cmd))
			require.NoError(t, cmd.Process.Signal(signal))
		}
	}
	require.Error(t, cmd.Wait())
	return cmd
}

// pushRedis serves an image from a registry on loopback, and returns its name with the digest.
func (d workdir) pushRedis(t *testing.T) string {
	server := httptest.NewTLSServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(d.path("registry.crt"), certificate, 0o600))
	rootfs, err := workload.Image(t.Context(), func(string) {}, "redis-server")
	require.NoError(t, err)
	layer, err := tarball.LayerFromFile(rootfs, tarball.WithCompressedCaching)
	require.NoError(t, err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: oci.Host().Architecture, RootFS: v1.RootFS{Type: "layers"}})
	require.NoError(t, err)
	image, err = mutate.AppendLayers(image, layer)
	require.NoError(t, err)
	digest, err := image.Digest()
	require.NoError(t, err)
	reference, err := name.NewDigest(fmt.Sprintf("%s/cache@%s", server.Listener.Addr(), digest))
	require.NoError(t, err)
	require.NoError(t, remote.Write(reference, image, remote.WithTransport(server.Client().Transport)))
	return reference.String()
}

const usersPod = `
apiVersion: v1
kind: Pod
metadata: {name: cache}
spec:
  nodeName: not-in-the-lab
  containers:
    - {name: cache, image: %q, imagePullPolicy: Always, command: [redis-server, --protected-mode, "no"], ports: [{containerPort: 6379}]}
`

const usersSecret = `{apiVersion: v1, kind: Secret, metadata: {name: settings, namespace: shop}, stringData: {PROTECTED: "no"}}`

const usersApp = `
{apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop}, spec: {clusterIP: None, selector: {app: db}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce]}}]
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeSelector: {disk: not-in-the-lab}
      containers:
        - name: db
          image: redis:7
          command: [redis-server, --protected-mode, $(PROTECTED)]
          envFrom: [{secretRef: {name: settings}}]
          ports: [{containerPort: 6379}]
          volumeMounts: [{name: data, mountPath: /data}]
---
{apiVersion: v1, kind: Pod, metadata: {name: cache, namespace: shop}, spec: {containers: [{name: cache, image: "redis:7", command: [redis-server]}]}}
`

const labFaults = `
name: lab-faults
steps:
  - move: {to: nyc}
    faults:
      - {kind: corruption, peers: [target], percent: 15, at: source.precopy, for: 3s}
      - {kind: delay, peers: [ams], delay: 20ms, for: 2s}
  - wait: 1s
    faults: [{kind: power-loss, node: fra, for: 1s}]
  - wait: 1s
    faults: [{kind: kill, process: agent, node: fra, for: 1s}]
checks: {settleWithin: 2m}
`

func TestDrillsFromTheLoneBinary(t *testing.T) {
	d := workdir(t.TempDir())
	out, err := exec.Command("go", "build", "-o", d.path("drover"), "../../cmd/drover").CombinedOutput()
	require.NoError(t, err, "%s", out)

	t.Run("link-cut", func(t *testing.T) {
		r := d.drill(t, 0, "", "link-cut", "--seed", "1", "--junit", "drill.xml", "--html", "drill.html")
		require.True(t, r.Passed)
		require.Len(t, r.Faults, 1)
		require.True(t, r.Faults[0].Hit && r.Faults[0].Healed)
		for _, file := range []string{"drill.xml", "drill.html"} {
			text, err := os.ReadFile(d.path(file))
			require.NoError(t, err)
			require.Contains(t, string(text), "no-lost-writes")
		}
	})
	t.Run("lost writes fail", func(t *testing.T) {
		const erase = "{name: erase, steps: [{wait: 3s}], checks: {probes: [{exec: {command: [redis-cli, flushall]}, every: 100ms}]}}"
		r := d.drill(t, 1, erase, "-")
		require.Equal(t, []string{"no-lost-writes"}, r.Failed())
	})
	t.Run("the user's pod under the lab's faults", func(t *testing.T) {
		require.NoError(t, os.WriteFile(d.path("pod.yaml"), fmt.Appendf(nil, usersPod, d.pushRedis(t)), 0o600))
		r := d.drill(t, 0, labFaults, "-", "--manifest", "pod.yaml")
		require.Equal(t, "cache", r.Pod)
		require.Len(t, r.Faults, 4)
	})
	t.Run("the user's application", func(t *testing.T) {
		require.NoError(t, os.Mkdir(d.path("app"), 0o700))
		require.NoError(t, os.WriteFile(d.path("app/shop.yaml"), []byte(usersApp), 0o600))
		require.NoError(t, os.WriteFile(d.path("secret.yaml"), []byte(usersSecret), 0o600))
		redis, err := workload.Image(t.Context(), func(string) {}, "redis-server")
		require.NoError(t, err)
		r := d.drill(t, 0, "{name: all, steps: [{move: {with: drill=group}}]}", "-",
			"--manifest", "app", "--manifest", "secret.yaml", "--image", "redis:7="+redis, "--pod", "sts/db")
		require.Equal(t, "db-0.shop", r.Pod)
	})
	t.Run("no lab stays", func(t *testing.T) {
		killed, interrupted := d.signal(t, os.Kill), d.signal(t, os.Interrupt)
		require.Equal(t, -1, killed.ProcessState.ExitCode())
		require.Equal(t, 130, interrupted.ProcessState.ExitCode())
		require.ErrorIs(t, openLabOf(killed), lab.ErrNotUp, "the next drill removes it")
		require.ErrorIs(t, openLabOf(interrupted), lab.ErrNotUp)
	})
}

func TestAnArchiveMustBelongToAnImage(t *testing.T) {
	_, err := NewSubject(workload.Redis, map[string]string{"reddis": os.DevNull})
	require.ErrorContains(t, err, `no container has the image "reddis"`)
	_, err = NewSubject(workload.Redis, map[string]string{"redis": filepath.Join(t.TempDir(), "missing.tar")})
	require.ErrorIs(t, err, os.ErrNotExist)
}
