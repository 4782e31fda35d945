package check

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

var _ Agent = (*api.Client)(nil)

var errDown = errors.New("the agent is down")

// node is an agent in memory, with a clock of its own.
type node struct {
	mu          *sync.Mutex
	err         error
	leader      string
	peer        api.Node
	pod         api.Pod
	leftovers   []string
	runs        [][2]time.Time // by its clock; a zero end is now
	skew        time.Duration
	there, back time.Duration // how long a request and its answer travel
	exec        func(api.Exec) (int, error)
}

func (n *node) read() node {
	n.mu.Lock()
	defer n.mu.Unlock()
	return *n
}

func (n *node) GetStatus(context.Context) (api.Status, error) {
	return api.Status{Leader: n.read().leader}, n.read().err
}

func (n *node) ListNodes(context.Context) ([]api.Node, error) {
	return []api.Node{n.read().peer, {Name: "long-gone", State: api.NodeDead}}, n.read().err
}

func (n *node) GetPod(context.Context, string) (api.Pod, error) { return n.read().pod, n.read().err }

func (n *node) Exec(_ context.Context, e api.Exec) (int, error) { return n.read().exec(e) }

func (n *node) InspectPod(ctx context.Context, _ *droverv1.InspectPodRequest) (*droverv1.PodInspection, error) {
	task.Sleep(ctx, n.there)
	defer task.Sleep(ctx, n.back)
	n.mu.Lock()
	defer n.mu.Unlock()
	seen := &droverv1.PodInspection{Now: timestamppb.New(n.now()), Leftovers: n.leftovers}
	for _, r := range n.runs {
		if r[1].IsZero() {
			r[1] = n.now()
		}
		seen.Runs = append(seen.Runs, &droverv1.RunPeriod{From: timestamppb.New(r[0]), Until: timestamppb.New(r[1])})
	}
	return seen, n.err
}

func (n *node) now() time.Time { return time.Now().Add(n.skew) }
func (n *node) resume()        { n.runs = append(n.runs, [2]time.Time{n.now()}) }
func (n *node) freeze()        { n.runs[len(n.runs)-1][1] = n.now() }

// mesh runs checks on two such nodes.
type mesh struct {
	Target
	t        *testing.T
	mu       sync.Mutex
	ams, fra *node
	group    *Group
	alarms   chan error
}

func newMesh(t *testing.T) *mesh {
	m := &mesh{t: t, alarms: make(chan error, 10)}
	m.Nodes = []string{"ams", "fra"}
	m.Pod = api.Pod{Name: "web", UID: "1", Address: "127.0.0.1", Node: "ams", Epoch: 1, Phase: api.PodRunning,
		Containers: []api.Container{{Name: "setup", Init: true}, {Name: "once", State: "Exited"}, {Name: "app", Ready: true}}}
	m.ams = &node{mu: &m.mu, leader: "ams", pod: m.Pod, peer: api.Node{Name: "fra", State: api.NodeAlive}}
	m.fra = new(*m.ams)
	m.Agent = func(name string) Agent { return map[string]*node{"ams": m.ams, "fra": m.fra}[name] }
	return m
}

func (m *mesh) start(checks ...Check) {
	m.t.Helper()
	var err error
	m.group, err = Start(m.t.Context(), checks, func(_ string, err error) { m.alarms <- err })
	require.NoError(m.t, err)
}

// after lets virtual time pass, and then makes the changes.
func (m *mesh) after(d time.Duration, changes ...func()) {
	task.Sleep(m.t.Context(), d)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, change := range changes {
		change()
	}
}

func (m *mesh) finish(passed bool, detail string) report.Check {
	m.t.Helper()
	result := m.group.Finish(m.t.Context(), 30*time.Second)[0]
	assert.Equal(m.t, passed, result.Passed, result.Detail)
	assert.Contains(m.t, result.Detail, detail)
	if passed {
		assert.Empty(m.t, m.alarms)
	}
	return result
}

// simulate runs a subtest in virtual time. It fails if a goroutine remains.
func simulate(t *testing.T, name string, test func(*testing.T, *mesh)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newMesh(t)) }) })
}
