package drill

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/task"
)

// fakeMesh has the servers ams, fra and nyc, of which nyc leads, and the plain node fra2. Its pod web is on ams.
type fakeMesh struct {
	Agent
	mu       sync.Mutex
	nodes    map[string]*fakeNode
	pod      api.Pod
	others   []api.Pod
	armed    []*droverv1.InjectFaultsRequest
	moveErr  error // moves fail with it before their first point
	twice    bool  // the pod runs on all nodes
	canceled string
}

type fakeNode struct {
	api.Node
	status    *droverv1.DrillStatus
	expires   time.Time
	err       error
	beginErr  error
	refusals  []api.Refusal
	continued chan struct{}
}

func newFakeMesh() *fakeMesh {
	m := &fakeMesh{nodes: map[string]*fakeNode{}, pod: api.Pod{Name: "web", Node: "ams", Phase: api.PodRunning}}
	for _, name := range []string{"ams", "fra", "fra2", "nyc"} {
		m.nodes[name] = &fakeNode{
			Node: api.Node{Name: name, Site: name[:3], State: api.NodeAlive}, status: &droverv1.DrillStatus{Enabled: true}, continued: make(chan struct{}, 1),
		}
	}
	return m
}

func parse(t *testing.T, text string) scenario.Scenario {
	t.Helper()
	s, err := scenario.Parse("test.yaml", []byte("name: test\npod: web\n"+text))
	require.NoError(t, err)
	return s
}

func (m *fakeMesh) place() Place { return Place{Agent: func(string) Agent { return m }} }

func (m *fakeMesh) lock() (unlock func()) {
	m.mu.Lock()
	return m.mu.Unlock
}

// at changes the mesh after some time.
func (m *fakeMesh) at(d time.Duration, change func()) {
	time.AfterFunc(d, func() {
		defer m.lock()()
		change()
	})
}

func (*fakeMesh) GetStatus(context.Context) (api.Status, error) {
	return api.Status{Node: "ams", Leader: "nyc", Servers: []string{"ams", "fra", "nyc"}}, nil
}

func (m *fakeMesh) ListNodes(context.Context) (nodes []api.Node, _ error) {
	defer m.lock()()
	for n := range maps.Values(m.nodes) {
		nodes = append(nodes, n.Node)
	}
	return nodes, nil
}

func (m *fakeMesh) GetPod(context.Context, string) (api.Pod, error) {
	defer m.lock()()
	return m.pod, nil
}

func (m *fakeMesh) ListPods(context.Context, bool) ([]api.Pod, error) {
	defer m.lock()()
	return append([]api.Pod{m.pod}, m.others...), nil
}

func (m *fakeMesh) Preflight(_ context.Context, _, to string, _ api.MoveOptions) (api.Preflight, error) {
	return api.Preflight{Refusals: m.nodes[to].refusals}, nil
}

func (m *fakeMesh) InspectPod(_ context.Context, req *droverv1.InspectPodRequest) (*droverv1.PodInspection, error) {
	defer m.lock()()
	seen := &droverv1.PodInspection{Now: timestamppb.Now()}
	if req.GetNode() == "ams" || m.twice {
		seen.Runs = []*droverv1.RunPeriod{{From: m.nodes["ams"].status.GetDrill().GetStarted(), Until: seen.GetNow()}}
	}
	return seen, nil
}

func (m *fakeMesh) GetDrill(_ context.Context, req *droverv1.GetDrillRequest) (*droverv1.DrillStatus, error) {
	defer m.lock()()
	n := m.nodes[req.GetNode()]
	if n.err != nil {
		return nil, n.err
	}
	n.status.Now, n.status.Running = timestamppb.Now(), time.Now().Before(n.expires)
	for _, f := range n.status.GetFaults() {
		if !f.GetHealed() && (n.status.GetHalted() || time.Since(f.GetStarted().AsTime()) >= f.GetFault().GetDuration().AsDuration()) {
			f.Healed, f.Ended = true, timestamppb.Now()
		}
	}
	return proto.CloneOf(n.status), nil
}

func (m *fakeMesh) BeginDrill(_ context.Context, req *droverv1.BeginDrillRequest) (*droverv1.DrillStatus, error) {
	defer m.lock()()
	n := m.nodes[req.GetNode()]
	n.status.Drill, n.expires = req.GetDrill(), time.Now().Add(req.GetTtl().AsDuration())
	return new(droverv1.DrillStatus), n.beginErr
}

func (m *fakeMesh) EndDrill(_ context.Context, req *droverv1.EndDrillRequest) (*droverv1.DrillStatus, error) {
	defer m.lock()()
	m.nodes[req.GetNode()].expires = time.Time{}
	return new(droverv1.DrillStatus), nil
}

func (m *fakeMesh) HaltDrill(context.Context, *droverv1.HaltDrillRequest) (*droverv1.HaltDrillResponse, error) {
	defer m.lock()()
	m.halt()
	return new(droverv1.HaltDrillResponse), nil
}

func (m *fakeMesh) halt() {
	for _, n := range m.nodes {
		n.status.Halted, n.expires = true, time.Time{}
	}
}

func (m *fakeMesh) InjectFaults(_ context.Context, req *droverv1.InjectFaultsRequest) (*droverv1.InjectFaultsResponse, error) {
	defer m.lock()()
	if req.GetPoint() == "" {
		m.inject(req)
	} else {
		m.armed = append(m.armed, req)
	}
	return new(droverv1.InjectFaultsResponse), nil
}

func (m *fakeMesh) inject(req *droverv1.InjectFaultsRequest) {
	for _, f := range req.GetFaults() {
		s := m.nodes[f.GetNode()].status
		s.Faults = append(s.Faults, &droverv1.FaultStatus{Fault: f, Hit: true, Started: timestamppb.Now()})
	}
}

func (m *fakeMesh) DisarmPoints(_ context.Context, req *droverv1.DisarmPointsRequest) (*droverv1.DrillStatus, error) {
	defer m.lock()()
	m.armed = slices.DeleteFunc(m.armed, func(a *droverv1.InjectFaultsRequest) bool { return a.GetNode() == req.GetNode() })
	if n := m.nodes[req.GetNode()]; len(n.status.GetHeldPoints()) > 0 {
		n.status.HeldPoints = nil
		n.continued <- struct{}{}
	}
	return new(droverv1.DrillStatus), nil
}

// Migrate reaches all points at once, and then takes ten seconds.
func (m *fakeMesh) Migrate(ctx context.Context, pod, to string, _ api.MoveOptions, progress api.Progress) (api.Report, error) {
	if m.moveErr != nil {
		return api.Report{}, m.moveErr
	}
	progress.Started(api.Move{ID: "move-1", Pod: pod})
	if held := m.reachPoints(); held != nil {
		<-held.continued
	}
	if !task.Sleep(ctx, 10*time.Second) {
		return api.Report{}, ctx.Err()
	}
	defer m.lock()()
	m.pod.Node = to
	return api.Report{DowntimeMS: 80}, nil
}

func (m *fakeMesh) reachPoints() (held *fakeNode) {
	defer m.lock()()
	for _, req := range m.armed {
		if m.inject(req); req.GetHold() != nil {
			held = m.nodes[req.GetNode()]
			held.status.HeldPoints = []string{req.GetPoint()}
		}
	}
	m.armed = nil
	return held
}

func (m *fakeMesh) CancelMigration(_ context.Context, id string) (api.Migration, error) {
	m.canceled = id
	return api.Migration{}, nil
}

func (*fakeMesh) CancelDrain(context.Context, string) error { return nil }

func (*fakeMesh) GetMigration(context.Context, string) (api.Migration, error) {
	return api.Migration{}, nil
}

func (m *fakeMesh) DrainNode(ctx context.Context, node string, o api.DrainOptions, _ api.DrainProgress) (api.DrainReport, error) {
	_, _ = m.CordonNode(ctx, node, true)
	_, err := m.Migrate(ctx, "web", o.To, api.MoveOptions{}, moveProgress{new(action)})
	return api.DrainReport{}, err
}

func (m *fakeMesh) CordonNode(_ context.Context, name string, cordoned bool) (api.Node, error) {
	defer m.lock()()
	m.nodes[name].Cordoned = cordoned
	return m.nodes[name].Node, nil
}
