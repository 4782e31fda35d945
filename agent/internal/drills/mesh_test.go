package drills

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
)

const ttl = 30 * time.Second

// testMesh is three nodes in virtual time. nyc does not allow faults.
type testMesh struct {
	ams, fra, nyc *host

	mu      sync.Mutex
	started []string // the ids of faults, in order
}

// host is a Service on a fake machine, which is its Faults, Witness and HaltSignal.
type host struct {
	*Service
	t    *testing.T
	mesh *testMesh
	stop func()

	down, signal, watching atomic.Bool
	workers                []*droverv1.FaultStatus // guarded by mesh.mu
}

func inMesh(t *testing.T, test func(t *testing.T, m *testMesh)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &testMesh{ams: new(host), fra: new(host), nyc: new(host)}
		hosts, log := map[string]*host{"ams": m.ams, "fra": m.fra, "nyc": m.nyc}, slog.New(slog.DiscardHandler)
		for name, h := range hosts {
			n := &node.Node{Name: name, RunDir: t.TempDir()}
			h.t, h.mesh = t, m
			h.boot(Config{
				Node: n, Enabled: name != "nyc", State: agenttest.ThreeNodes(t).Machine, Faults: h, Witness: h, Signal: h, Log: log,
				Peer: func(name string) api.Drills { return link{hosts[name]} }, Events: events.Open(n.RunPath("history"), name, log),
			})
			t.Cleanup(func() { h.stop(); require.NoError(t, h.Events.Close()) })
			require.NoError(t, h.register("d1"))
		}
		test(t, m)
	})
}

func (h *host) boot(c Config) {
	ctx, cancel := context.WithCancel(h.t.Context())
	c.Tasks = task.NewGroup(ctx)
	h.Service, h.stop = newService(c), func() { cancel(); c.Tasks.Wait() }
	c.Tasks.Go(h.Run)
}

func (h *host) restart() { h.stop(); h.boot(h.Config) }

// advance lets virtual time pass.
func advance(d time.Duration) { <-time.After(d); synctest.Wait() }

func beginRequest(id string) *droverv1.BeginDrillRequest {
	return &droverv1.BeginDrillRequest{
		Drill: &droverv1.Drill{Id: id, Name: "link-cut", Pod: "web", Origin: "ams"}, Ttl: durationpb.New(ttl), HaltToken: make([]byte, tokenBytes),
	}
}

func fault(id, kind, node string, peers ...string) *droverv1.Fault {
	return &droverv1.Fault{Id: id, Kind: kind, Node: node, Peers: peers, Duration: durationpb.New(time.Minute)}
}

func (h *host) register(id string) error {
	_, err := h.BeginDrill(h.t.Context(), beginRequest(id))
	return err
}

func (h *host) ask(point string, hold time.Duration, faults ...*droverv1.Fault) error {
	_, err := h.InjectFaults(h.t.Context(), &droverv1.InjectFaultsRequest{DrillId: "d1", Point: point, Hold: durationpb.New(hold), Faults: faults})
	return err
}

func (h *host) get() *droverv1.DrillStatus {
	status, err := h.GetDrill(h.t.Context(), nil)
	require.NoError(h.t, err)
	return status
}

func (h *host) history() (lines []string) {
	for _, r := range h.Events.Own(0) {
		lines = append(lines, r.GetEvent().GetReason()+" "+r.GetEvent().GetMessage())
	}
	return lines
}

func (h *host) Start(_ context.Context, _ *droverv1.Drill, _ []byte, f *droverv1.Fault) error {
	if f.GetKind() == "delay" {
		return errors.New("no netem")
	}
	h.mesh.mu.Lock()
	defer h.mesh.mu.Unlock()
	h.mesh.started = append(h.mesh.started, f.GetId())
	h.workers = append(h.workers, &droverv1.FaultStatus{Fault: f, Hit: true, Started: timestamppb.Now(), Detail: "it hit"})
	return nil
}

func (h *host) Statuses(string) (all []*droverv1.FaultStatus, _ error) {
	h.mesh.mu.Lock()
	defer h.mesh.mu.Unlock()
	for _, f := range h.workers {
		all = append(all, proto.CloneOf(f))
	}
	return all, nil
}

func (h *host) HealAll(context.Context) error {
	h.mesh.mu.Lock()
	defer h.mesh.mu.Unlock()
	for _, f := range h.workers {
		f.Healed = true
	}
	return nil
}

func (h *host) Unsupported() map[string]string { return map[string]string{"delay": "no netem"} }

func (h *host) Watch(context.Context, string, string, time.Time) error {
	h.watching.Store(true)
	return nil
}

func (h *host) Inspect(context.Context, string) (*droverv1.PodInspection, error) {
	return new(droverv1.PodInspection), nil
}

func (h *host) Stop() error         { h.watching.Store(false); return nil }
func (h *host) Listen([]byte) error { return h.Close() }
func (h *host) Received() bool      { return h.signal.Load() }
func (h *host) Close() error        { h.signal.Store(false); return nil }

func (h *host) Send(*droverv1.DrillRegistration) error {
	for _, other := range []*host{h.mesh.ams, h.mesh.fra, h.mesh.nyc} {
		other.signal.Store(true)
	}
	return nil
}

// link is the way to another node, which its partitions cut.
type link struct{ *host }

func (l link) cut() bool {
	all, _ := l.Statuses("")
	return l.down.Load() || slices.ContainsFunc(all, func(f *droverv1.FaultStatus) bool { return f.GetFault().GetKind() == "partition" && !f.GetHealed() })
}

func (l link) InjectFaults(ctx context.Context, req *droverv1.InjectFaultsRequest) (*droverv1.InjectFaultsResponse, error) {
	resp, err := l.host.InjectFaults(ctx, req)
	if l.cut() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return resp, err
}

func (l link) HaltDrill(ctx context.Context, req *droverv1.HaltDrillRequest) (*droverv1.HaltDrillResponse, error) {
	if l.cut() {
		return nil, api.Errorf(api.Unavailable, "", "no answer")
	}
	return l.host.HaltDrill(ctx, req)
}
