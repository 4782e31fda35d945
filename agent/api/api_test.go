package api_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
)

// mesh is two nodes that know the same pods, one each, and a client of ams. gru is known too, but off.
type mesh struct {
	ams, fra *apitest.Backend
	client   *api.Client
}

func newMesh(t *testing.T) *mesh {
	pods := []api.Pod{{Name: "web", UID: "1", Node: "ams", Phase: api.PodUnknown}, {Name: "redis", UID: "2", Node: "fra", Phase: api.PodUnknown}, {Name: "lost", UID: "3", Node: "gru", Phase: api.PodUnknown}}
	nodes := []api.Node{{Name: "ams"}, {Name: "fra"}, {Name: "gru"}}
	m := &mesh{
		ams: &apitest.Backend{Node: "ams", Pods: append([]api.Pod(nil), pods...), Nodes: nodes},
		fra: &apitest.Backend{Node: "fra", Pods: append([]api.Pod(nil), pods...), Nodes: nodes},
	}
	m.ams.Pods[0].Phase = api.PodRunning
	m.fra.Pods[1].Phase = api.PodFrozen
	sockets := make(map[string]string)
	peers := api.PeerClient(func(ctx context.Context, node string) (net.Conn, error) {
		if sockets[node] == "" {
			return nil, fmt.Errorf("%s is off", node)
		}
		var d net.Dialer
		return d.DialContext(ctx, "unix", sockets[node])
	})
	sockets["ams"] = apitest.Serve(t, m.ams, peers)
	sockets["fra"] = apitest.Serve(t, m.fra, peers)
	m.client = api.NewClient(sockets["ams"])
	t.Cleanup(m.client.Close)
	t.Cleanup(peers.CloseIdleConnections)
	return m
}

func codeOf(t *testing.T, err error) api.Code {
	t.Helper()
	var e *api.Error
	require.ErrorAs(t, err, &e)
	return e.Code
}

func TestListAsksTheOwners(t *testing.T) {
	m := newMesh(t)
	pods, err := m.client.ListPods(t.Context(), false)
	require.NoError(t, err)
	require.Len(t, pods, 3)
	assert.Equal(t, api.PodRunning, pods[0].Phase)
	assert.Equal(t, api.PodFrozen, pods[1].Phase, "as fra says")
	assert.Equal(t, api.PodUnknown, pods[2].Phase)
	assert.Equal(t, "gru does not answer", pods[2].Reason)

	pods, err = m.client.ListPods(t.Context(), true)
	require.NoError(t, err)
	require.Len(t, pods, 1)
}

// Every layer has a digest of 71 bytes, and there are many more of them than pods.
func TestAListOfThousandsOfPodsFitsIntoAMessage(t *testing.T) {
	m := newMesh(t)
	layers := slices.Repeat([]string{"sha256:" + strings.Repeat("0", 64)}, 10)
	m.ams.Pods = nil
	for i := range 3000 {
		m.ams.Pods = append(m.ams.Pods, api.Pod{
			Name: fmt.Sprintf("web%d", i), Node: "ams", Manifest: []byte("{}"), Containers: []api.Container{{Name: "main", Layers: layers}, {Name: "log", Layers: layers}},
		})
	}
	pods, err := m.client.ListPods(t.Context(), false)
	require.NoError(t, err)
	require.Len(t, pods, 3000)
	pod, err := m.client.GetPod(t.Context(), "web0")
	require.NoError(t, err)
	require.Equal(t, layers, pod.Containers[0].Layers)
}

func TestGetAsksTheOwner(t *testing.T) {
	m := newMesh(t)
	pod, err := m.client.GetPod(t.Context(), "redis")
	require.NoError(t, err)
	assert.Equal(t, api.PodFrozen, pod.Phase)
	pod, err = m.client.GetPod(t.Context(), "lost")
	require.NoError(t, err, "what is committed is known without gru")
	assert.Equal(t, api.PodUnknown, pod.Phase)
	assert.Contains(t, pod.Reason, "gru does not answer")
	_, err = m.client.GetPod(t.Context(), "nope")
	assert.Equal(t, api.NotFound, codeOf(t, err))
}

func TestRequestsGoToTheOwner(t *testing.T) {
	m := newMesh(t)
	m.fra.OnLogs = func(_ context.Context, _ api.LogOptions, w api.LogWriter) error {
		return w.Lines(bytes.Repeat([]byte("x"), 1<<20), apitest.Created)
	}
	m.fra.OnRun = func(manifest []byte, node string) (api.Pod, error) {
		return api.Pod{Name: string(manifest), Node: node, Manifest: []byte("{}")}, nil
	}
	require.NoError(t, m.client.RemovePod(t.Context(), "redis"))
	require.NoError(t, m.client.RemovePod(t.Context(), "web"))
	var logs bytes.Buffer
	require.NoError(t, m.client.PodLogs(t.Context(), "redis", api.LogOptions{}, api.LinesTo{W: &logs}))
	assert.Equal(t, 1<<20, logs.Len())
	pod, err := m.client.RunPod(t.Context(), []byte("new"), "fra")
	require.NoError(t, err)
	assert.Equal(t, api.Pod{Name: "new", Node: "fra", Manifest: []byte("{}"), Containers: []api.Container{}}, pod)
	images, err := m.client.LoadImage(t.Context(), api.LoadImage{Name: "redis:7", Node: "fra"}, io.LimitReader(zeros{}, 3_000_000))
	require.NoError(t, err)
	require.Len(t, images, 1)
	assert.Equal(t, int64(3_000_000), images[0].Size)
	assert.Equal(t, "fra", images[0].Node)
	var layers []api.LayerProgress
	pulled, err := m.client.PullImage(t.Context(), api.PullImage{Reference: "redis:7", Node: "fra"}, func(p api.LayerProgress) { layers = append(layers, p) })
	require.NoError(t, err)
	assert.Equal(t, "fra", pulled.Node)
	assert.Len(t, layers, 4)
	m.fra.Disk = api.DiskUsage{Node: "fra", Images: 1, Pods: 2, Kept: 3, Standbys: 4, Checkpoints: 5, Other: 6, Used: 21, Limit: 30, Free: 40}
	disk, err := m.client.DiskUsage(t.Context(), "fra")
	require.NoError(t, err)
	assert.Equal(t, m.fra.Disk, disk)
	m.fra.Scrubbed = api.ScrubReport{Node: "fra", Layers: 1, KeptPods: 2, Checkpoints: 3, Bytes: 4, Damaged: []api.Damage{{Kind: "layer", Name: "x", Reason: "y", Outcome: api.Stays, Cure: "z"}}}
	var read []api.ScrubProgress
	scrubbed, err := m.client.Scrub(t.Context(), "fra", func(p api.ScrubProgress) { read = append(read, p) })
	require.NoError(t, err)
	assert.Equal(t, m.fra.Scrubbed, scrubbed)
	require.Len(t, read, 2)
	assert.Equal(t, api.ScrubProgress{Kind: "checkpoint", Name: "noon", Done: 1, Total: 2, Bytes: 42_000_000}, read[1])
	removed, err := m.client.RemoveImage(t.Context(), "redis:7", "fra")
	require.NoError(t, err)
	assert.Equal(t, api.RemovedImage{Name: "redis:7", Freed: 40 << 20}, removed)
	m.fra.Images = []api.Image{{Name: "web:1", Node: "fra", Layers: []string{"x"}, Document: []byte("{}"), Created: apitest.Created, Tagged: apitest.Created}}
	inspected, err := m.client.InspectImage(t.Context(), "web:1", "fra")
	require.NoError(t, err)
	assert.Equal(t, m.fra.Images[0], inspected)
	tagged, err := m.client.TagImage(t.Context(), "web:1", "web:2", "fra")
	require.NoError(t, err)
	assert.Equal(t, "web:2", tagged.Name)

	assert.Equal(t, []string{"remove web"}, m.ams.Calls())
	assert.Equal(t, []string{"remove redis", "logs redis", "run", "loading redis:7", "loaded redis:7", "pull redis:7", "scrub", "remove image redis:7"}, m.fra.Calls())

	_, err = m.client.ListImages(t.Context(), "nyc")
	assert.Equal(t, api.NotFound, codeOf(t, err))
	err = m.client.RemovePod(t.Context(), "lost")
	assert.Equal(t, api.Unavailable, codeOf(t, err))
	assert.ErrorContains(t, err, "node gru")
}

func TestRequestsDoNotGoRoundInCircles(t *testing.T) {
	m := newMesh(t)
	m.fra.Pods[1].Node = "ams" // each thinks that the other owns redis
	err := m.client.RemovePod(t.Context(), "redis")
	assert.Equal(t, api.Unavailable, codeOf(t, err))
	assert.ErrorContains(t, err, "ams sent the request to fra")
	assert.Empty(t, m.ams.Calls())
	assert.Empty(t, m.fra.Calls())
	_, err = m.client.GetPod(t.Context(), "redis")
	require.NoError(t, err)
}

// zeros reads as zeros for ever.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestCutImageIsNotWhole(t *testing.T) {
	for _, failure := range []error{errors.New("disk is gone"), io.ErrUnexpectedEOF, fmt.Errorf("a file has shrunk: %w", io.EOF), context.Canceled} {
		m := newMesh(t)
		for _, b := range []*apitest.Backend{m.ams, m.fra} {
			calls := func(n int) func() bool {
				return func() bool { return len(b.Calls()) == n }
			}
			ctx, cancel := context.WithCancel(t.Context())
			tar := io.MultiReader(io.LimitReader(zeros{}, 1_000_000), readFunc(func(p []byte) (int, error) {
				require.Eventually(t, calls(1), time.Minute, time.Millisecond)
				if errors.Is(failure, context.Canceled) {
					cancel()
					return len(p), nil
				}
				return 0, failure
			}))
			_, err := m.client.LoadImage(ctx, api.LoadImage{Name: "bad", Node: b.Node}, tar)
			cancel()
			assert.ErrorIs(t, err, failure)
			require.Eventually(t, calls(2), time.Minute, time.Millisecond)
			assert.Equal(t, []string{"loading bad", "cut bad"}, b.Calls(), failure)
		}
	}
}

func TestImageIsRefusedBeforeItsEnd(t *testing.T) {
	m := newMesh(t)
	m.ams.Err = api.Errorf(api.InvalidArgument, "", "no")
	_, err := m.client.LoadImage(t.Context(), api.LoadImage{}, zeros{})
	assert.Equal(t, api.InvalidArgument, codeOf(t, err))
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func TestErrorsComeThrough(t *testing.T) {
	m := newMesh(t)
	want := &api.Error{
		Code: api.FailedPrecondition, What: "moving redis to nyc", Why: "the disk of nyc is full", Cure: "free 3 GiB",
		Violations: []api.Violation{{Field: "spec.x", Why: "not supported yet"}},
		Refusals: []api.Refusal{{
			Node: "fra", Container: "app", Process: "node", PID: 7, HostPID: 4711, Others: []int{8, 9}, Reason: "it uses io_uring", Cure: "switch it off",
		}},
	}
	m.fra.OnMigrate = func(context.Context, string, string, api.MoveOptions, api.Progress) (api.Report, error) {
		return api.Report{}, fmt.Errorf("wrapped: %w", want)
	}
	_, err := m.client.Migrate(t.Context(), "redis", "nyc", api.MoveOptions{}, &recorder{})
	var got *api.Error
	require.ErrorAs(t, err, &got)
	got.Err = nil
	assert.Equal(t, want, got)
	assert.Equal(t, "moving redis to nyc: the disk of nyc is full: spec.x: not supported yet: "+
		"app: node (pid 7, 4711 on fra; and 2 more): it uses io_uring", got.Error())

	m.ams.Err = errors.New("something odd")
	_, err = m.client.GetStatus(t.Context())
	assert.Equal(t, api.Internal, codeOf(t, err))
	assert.ErrorContains(t, err, "something odd")

	_, err = m.client.Migrate(t.Context(), "redis", "", api.MoveOptions{}, &recorder{})
	assert.Equal(t, api.InvalidArgument, codeOf(t, err))
}

func TestNobodyListens(t *testing.T) {
	_, err := api.NewClient(t.TempDir() + "/none.sock").GetStatus(t.Context())
	assert.Equal(t, api.Unavailable, codeOf(t, err))
	assert.ErrorContains(t, err, "no agent listens there")
}

func TestPlainHTTPWorksToo(t *testing.T) {
	socket := apitest.Serve(t, &apitest.Backend{Node: "ams", Status: api.Status{Node: "ams"}}, nil)
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", socket)
	}}}
	resp, err := client.Post("http://agent/drover.v1.Mesh/Status", "application/json", strings.NewReader("{}"))
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	assert.Contains(t, string(body), `"node":"ams"`)
	client.CloseIdleConnections()

	// A message beyond the limit is refused.
	_, err = api.NewClient(socket).RunPod(t.Context(), make([]byte, 5<<20), "")
	assert.Equal(t, api.InvalidArgument, codeOf(t, err))
}

func TestListsNameTheNodesThatDidNotAnswer(t *testing.T) {
	m := newMesh(t)
	m.ams.Nodes = []api.Node{{Name: "ams"}, {Name: "fra", State: api.NodeAlive}, {Name: "gru", State: api.NodeAlive}, {Name: "sin", State: api.NodeDead}}
	m.fra.Checkpoints, m.fra.Kept = []api.Checkpoint{{Name: "noon", Node: "fra"}}, []api.KeptPod{{Pod: "web", Node: "fra"}}

	checkpoints, silent, err := m.client.SurveyCheckpoints(t.Context())
	require.NoError(t, err)
	assert.Len(t, checkpoints, 1)
	assert.ElementsMatch(t, []string{"gru", "sin"}, silent)

	kept, silent, err := m.client.SurveyKept(t.Context())
	require.NoError(t, err)
	assert.Len(t, kept, 1)
	assert.ElementsMatch(t, []string{"gru", "sin"}, silent)

	_, err = m.client.RestoreCheckpoint(t.Context(), "dawn", "")
	assert.Equal(t, api.NotFound, codeOf(t, err))
	assert.ErrorContains(t, err, "sin, gru did not answer")
}
