//go:build root

package host

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
	"github.com/drover-mesh/drover/transport"
	frames "github.com/drover-mesh/drover/transport/wire"
)

// vaultPod is a Redis on fra that gets its password from a Secret.
const vaultPod = `
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {PASSWORD: tulip}}
---
apiVersion: v1
kind: Pod
metadata: {name: vault}
spec:
  nodeName: fra
  containers:
  - {name: main, image: redis, command: [redis-server, --requirepass, $(PASSWORD)], envFrom: [{secretRef: {name: login}}]}
`

// The subtests are the refusals that docs/security/security.md lists. nyc is the stolen node, and sin the server.
func TestStolenNodeIsConfined(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	m := &mesh{name: strictName, server: "sin"}
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, m.end())
	})
	m.start(t)
	pod, counter := m.redis(t, "ams", 1<<20)
	_, err := m.migrate(ctx, t, "sin", pod.Name, "fra")
	require.NoError(t, err, "a server moves pods between plain nodes")
	m.inSite(t, "sin", "echo '"+vaultPod+"' | drover apply --wait -f -")
	require.Equal(t, "fra", m.awaitSettled(t, "vault").Node)
	eventually(t, "a plain node gets its own pod's Secret", func() error {
		if stdout, stderr, _ := m.drover(t, "sin", "pod", "exec", "vault", "--", "redis-cli", "auth", "tulip"); stdout != "OK\n" {
			return errors.New(stdout + stderr)
		}
		return nil
	})

	t.Run("administer as root", func(t *testing.T) { m.requireTrustSwitches(t) })

	require.NoError(t, m.StopAgent(ctx, "nyc"))
	stolen := m.transportOf(t, "nyc")
	peers := api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) { return stolen.Dial(ctx, node, transport.API) })
	defer peers.CloseIdleConnections()
	for _, node := range []string{"sin", "fra"} {
		client := api.NewPeerClient(peers, "nyc", node)
		require.NoError(t, errorOf(client.GetStatus(ctx)), "the certificate is valid")
		for name, err := range forbiddenCalls(t, client, pod.Name) {
			t.Run(name+" at "+node, func(t *testing.T) {
				require.Error(t, err)
				require.Equal(t, api.PermissionDenied, api.AsError(err).Code, err)
			})
		}
	}
	t.Run("use any method that changes something", func(t *testing.T) { requireMethodsGuarded(t, peers) })
	for name, c := range forbiddenCommands(pod) {
		t.Run(name, func(t *testing.T) {
			command, err := state.Encode(strings.ReplaceAll(name, " ", "-"), c)
			require.NoError(t, err)
			request, err := json.Marshal(map[string][]byte{"command": command})
			require.NoError(t, err)
			require.Contains(t, askQuorum(t, peers, request), "the mesh is strict")
		})
	}
	for name, request := range map[string]string{
		"take a vote away": `{"leave":"sin"}`, "renew another lease": `{"renew":{"node":"fra"}}`,
		"lead": `{"lead":"nyc"}`, "pose as a server": `{"barrier":true,"from":"sin"}`,
	} {
		t.Run(name, func(t *testing.T) { require.Contains(t, askQuorum(t, peers, []byte(request)), "only servers may") })
	}
	for name, c := range map[string]struct{ request, refusal string }{
		"read a Secret":      {`{"secret":{"namespace":"default","pod":"vault","name":"login"}}`, `nyc has no pod \"vault\" that uses it`},
		"read a pull Secret": {`{"secret":{"namespace":"default","pod":"redis","name":"login","pull":true}}`, "for nyc that pulls with it"},
	} {
		t.Run(name, func(t *testing.T) {
			const secretFrame = 25
			conn, err := stolen.Dial(ctx, "sin", transport.Move)
			require.NoError(t, err)
			defer conn.Close()
			require.NoError(t, conn.SetDeadline(time.Now().Add(patience)))
			require.NoError(t, frames.WriteFrame(conn, secretFrame, []byte(c.request)))
			_, answer, err := frames.ReadFrame(conn, 1<<16)
			require.NoError(t, err)
			require.Contains(t, string(answer), c.refusal)
			require.NotContains(t, string(answer), "PASSWORD")
		})
	}
	t.Run("go unnoticed", func(t *testing.T) {
		path, err := m.Path("sin", "/var/lib/drover/audit/refusals.jsonl")
		require.NoError(t, err)
		refusals, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(refusals), "node:nyc")
	})
	t.Run("connect after its removal", func(t *testing.T) {
		require.NoError(t, errorOf(m.clients["sin"].RemoveNode(ctx, "nyc", api.RemoveNodeOptions{Force: true})))
		eventually(t, "its open connection ends", func() error {
			if _, err := api.NewPeerClient(peers, "nyc", "fra").GetStatus(ctx); err == nil {
				return errors.New("fra still answers")
			}
			return nil
		})
	})
	m.requireUnharmed(t, counter)
}

// requireTrustSwitches checks that root on nyc is an admin only while the mesh is open.
func (m *mesh) requireTrustSwitches(t *testing.T) {
	says := func(site, command, want string) {
		eventually(t, command, func() error {
			if stdout, stderr, _ := m.drover(t, site, strings.Fields(command)...); !strings.Contains(stdout+stderr, want) {
				return errors.New(stdout + stderr)
			}
			return nil
		})
	}
	says("nyc", "mesh trust open --yes", "nyc is a plain node")
	says("sin", "mesh trust open --yes", "The mesh is open")
	says("nyc", "mesh token create", "drover1-")
	says("sin", "mesh trust strict", "not confirmed")
	says("sin", "status", "drover mesh trust strict")
	says("sin", "doctor", "warn trust")
	says("sin", "mesh trust strict --yes", "(ams, fra, nyc), this will stop working")
	says("fra", "mesh trust", "The mesh is strict")
	says("nyc", "mesh token create", "nyc is a plain")
}

func errorOf[T any](_ T, err error) error { return err }

// forbiddenCalls makes API calls that a plain node may not, and returns their errors.
func forbiddenCalls(t *testing.T, c *api.Client, pod string) map[string]error {
	ctx := t.Context()
	return map[string]error{
		"run a pod":           errorOf(c.RunPod(ctx, workload.Redis, "fra")),
		"apply":               errorOf(c.ApplyObjects(ctx, &droverv1.ApplyObjectsRequest{})),
		"stop a pod":          c.StopPod(ctx, pod, time.Second),
		"remove a pod":        c.RemovePod(ctx, pod),
		"move a pod":          errorOf(c.Migrate(ctx, pod, "nyc", api.MoveOptions{}, &watcher{t: t})),
		"exec":                errorOf(c.Exec(ctx, api.Exec{Pod: pod, Command: []string{"true"}})),
		"copy files":          c.CopyFrom(ctx, api.Path{Pod: pod, Path: "/etc"}, io.Discard),
		"read logs":           c.PodLogs(ctx, pod, api.LogOptions{}, nil),
		"take a checkpoint":   errorOf(c.CreateCheckpoint(ctx, pod, "copy")),
		"export a checkpoint": c.ExportCheckpoint(ctx, "copy", io.Discard),
		"remove a volume":     c.RemoveVolume(ctx, "data"),
		"name an image":       errorOf(c.TagImage(ctx, "redis", "nginx", "fra")),
		"cordon a node":       errorOf(c.CordonNode(ctx, "fra", true)),
		"remove a node":       errorOf(c.RemoveNode(ctx, "ams", api.RemoveNodeOptions{Force: true})),
		"create a token":      errorOf(c.CreateToken(ctx, api.TokenOptions{Uses: 1, Lifetime: time.Hour})),
		"create a user":       errorOf(c.CreateUser(ctx, &droverv1.CreateUserRequest{Name: "eve"})),
		"begin a drill":       errorOf(c.BeginDrill(ctx, &droverv1.BeginDrillRequest{})),
		"open the mesh":       c.SetTrust(ctx, api.TrustOpen),
	}
}

// requireMethodsGuarded fails for a service that is served without the check of its callers.
func requireMethodsGuarded(t *testing.T, peers *http.Client) {
	open := regexp.MustCompile(`/(List\w*|Get|GetNetwork|GetRotations|GetDrill|Status|RoundTrips|Explain|Top\w+|Watch|DiskUsage|Inspect|HaltDrill|Submit|Read|` +
		`GetTopology|GetNodeMeasurements|SelectPods|FindPods|ReportPods)$`)
	tried := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("drover.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				url := fmt.Sprintf("http://sin/%s/%s", service.FullName(), service.Methods().Get(j).Name())
				if open.MatchString(url) {
					continue
				}
				tried++
				// gRPC frames unary and streaming calls alike.
				client := connect.NewClient[emptypb.Empty, emptypb.Empty](peers, url, connect.WithGRPC())
				_, err := client.CallUnary(t.Context(), connect.NewRequest(&emptypb.Empty{}))
				want := connect.CodePermissionDenied
				if service.Name() == "Kubelets" { // only Kubernetes nodes serve it
					want = connect.CodeUnimplemented
				}
				assert.Equal(t, want, connect.CodeOf(err), "%s: %v", url, err)
			}
		}
		return true
	})
	require.Positive(t, tried)
}

func forbiddenCommands(pod api.Pod) map[string]state.Command {
	return map[string]state.Command{
		"propose a pod":         state.CreatePod{Name: "mine", UID: "mine", Node: "nyc", Manifest: []byte(`{}`)},
		"propose a deletion":    state.DeletePod{Name: pod.Name, UID: pod.UID},
		"propose a move":        state.Reserve{Migration: "m", Pod: pod.Name, Source: "fra", Target: "nyc", Epoch: 2},
		"propose an open mesh":  state.SetTrust{},
		"label itself":          state.LabelNode{Name: "nyc", Set: map[string]string{"tier": "db"}},
		"change its site":       state.RegisterNode{Node: state.Node{Name: "nyc", Site: "fra", Arch: runtime.GOARCH}},
		"become a server":       state.RegisterNode{Node: state.Node{Name: "nyc", Site: "nyc", Arch: runtime.GOARCH, Server: true}},
		"change another record": state.RegisterNode{Node: state.Node{Name: "fra", Site: "fra", Arch: runtime.GOARCH}},
		"join a cluster":        state.JoinCluster{Node: "nyc", Kubernetes: state.KubernetesNode{Cluster: "west"}},
	}
}

// transportOf uses a node's identity on the lab's outside host.
func (m *mesh) transportOf(t *testing.T, node string) (link *transport.Transport) {
	t.Helper()
	dir, err := m.Path(node, "/etc/drover/identity")
	require.NoError(t, err)
	identity, err := transport.LoadIdentity(dir)
	require.NoError(t, err)
	resolve := func(name string) (netip.AddrPort, error) {
		site, err := m.Site(name)
		return netip.AddrPortFrom(site.Address, 7400), err
	}
	outside, err := resolve(lab.ClientSite)
	require.NoError(t, err)
	require.NoError(t, m.InNetwork(lab.ClientSite, func() (err error) {
		link, err = transport.Listen(transport.Config{Addr: outside, Identity: identity, Resolve: resolve, Log: slog.New(slog.DiscardHandler)})
		return err
	}))
	t.Cleanup(func() { require.NoError(t, link.Close()) })
	return link
}

// askQuorum sends the leader a request as an agent does, and returns the response.
func askQuorum(t *testing.T, peers *http.Client, request []byte) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://sin/quorum", bytes.NewReader(request))
	require.NoError(t, err)
	resp, err := peers.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(body)
}
