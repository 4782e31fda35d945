package workloads

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// simMesh runs a controller for each of three nodes on the real state machine. A pod's image says how it behaves: "missing" can't be
// fetched, "endless" takes for ever to fetch, "unready" never gets ready, "crashes" restarts, and "succeeds" and "fails" exit.
type simMesh struct {
	*agenttest.Instant
	t     testing.TB
	delay time.Duration // of a fetch, and until a pod is ready or exits

	mu      sync.Mutex
	leader  string
	down    []string // for gossip
	silent  string   // alive for gossip, but gives no answer
	sick    []string // the UIDs of pods that fail their probes
	calls   int
	fetches int
	noImage map[string]string // by architecture
}

// simulate runs a test in virtual time.
func simulate(t *testing.T, test func(*testing.T, *simMesh)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, 3*time.Second)
		defer m.start()()
		test(t, m)
	})
}

func newMesh(t testing.TB, delay time.Duration) *simMesh {
	m := &simMesh{Instant: &agenttest.Instant{Machine: state.New()}, t: t, delay: delay, leader: "ams"}
	m.must(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "fra", "nyc"} {
		m.join(name)
	}
	m.must(state.RaiseFeatureLevel{Level: state.LevelObjects})
	return m
}

func (m *simMesh) join(name string) {
	m.must(state.RegisterNode{Node: state.Node{
		Name: name, Site: name, Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Capacity: state.Resources{CPU: 1000, Memory: 1 << 30},
		Version: state.VersionWithLevel("test", state.MaxFeatureLevel),
	}})
}

func (m *simMesh) start() (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	tasks := task.NewGroup(ctx)
	for _, n := range m.View().Nodes() {
		tasks.Go((&Controller{Node: n.Name, State: m, Nodes: m, Readiness: m.readiness, Unfit: m.unfit, reports: new(reports), Log: slog.New(slog.DiscardHandler)}).Run)
	}
	tasks.Go(func(ctx context.Context) {
		for task.Sleep(ctx, 3*time.Second) {
			for _, p := range m.View().Pods() {
				if p.Deleting && m.readiness()(p.Node) == "" {
					_, _ = m.Propose(ctx, state.DeletePod{Name: p.Name, UID: p.UID})
				}
			}
		}
	})
	tasks.Go(func(ctx context.Context) {
		for task.Sleep(ctx, time.Second/2) {
			v := m.View()
			for _, p := range v.Pods() {
				if ready := m.describe(p).Ready(); v.FeatureLevel() >= state.LevelWorkloads && p.Migration == "" && ready != v.PodReady(p.UID) {
					_, _ = m.Propose(ctx, readiness(p, ready))
				}
			}
		}
	})
	return func() { cancel(); tasks.Wait() }
}

func readiness(p state.Pod, ready bool) state.Command {
	return state.ReportReadiness{Node: p.Node, Pods: []state.Readiness{{UID: p.UID, Epoch: p.Epoch, Ready: ready}}}
}

func (m *simMesh) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *simMesh) Leader() (name string) {
	m.locked(func() { name = m.leader; m.calls++ })
	return name
}

func (m *simMesh) readiness() (ready cluster.Readiness) {
	m.locked(func() { ready = agenttest.Away(m.down...); m.calls++ })
	return ready
}

// unfit takes as long as a fetch.
func (m *simMesh) unfit(ctx context.Context, _ state.View, _ *pod.Manifest) (why map[string]string) {
	task.Sleep(ctx, m.delay)
	m.locked(func() { why = m.noImage })
	return why
}

func (m *simMesh) cutOff(nodes ...string) { m.locked(func() { m.down = nodes }) }

func (m *simMesh) elect(name string) {
	m.locked(func() { m.leader = name })
	m.must(state.Reign{Server: name, Term: m.View().Reign().Term + 1, Lease: state.DefaultLease})
}

func (m *simMesh) Place(ctx context.Context, at string, o state.Object, prepareOnly bool) error {
	m.locked(func() { m.fetches++ })
	manifest, err := pod.ParseManifest(o.Manifest)
	if err != nil {
		return err
	}
	image := manifest.Containers()[0].Image
	if image == "endless" {
		<-ctx.Done()
	}
	if !task.Sleep(ctx, m.delay) || image == "missing" {
		return errors.New("no such image")
	}
	if prepareOnly {
		return nil
	}
	create := state.CreatePod{
		Name: manifest.Name(), UID: node.NewID(), Needs: manifest.Needs(), Node: at, Created: time.Now(), Object: o.Version(),
		Failover:   manifest.Failover(),
		Containers: []state.Container{{Name: "main", Image: image, Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}
	if create.Manifest, err = manifest.MarshalJSON(); err != nil {
		return err
	}
	if err := authz.Command(m.View(), at, create); err != nil {
		return err
	}
	r, err := m.Propose(ctx, create)
	if !r.OK {
		return errors.New(r.Reason)
	}
	return err
}

func (m *simMesh) Pods(ctx context.Context, at string) (all []api.Pod, _ error) {
	var silent bool
	if m.locked(func() { silent = m.silent == at }); silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, p := range m.View().PodsAt(at) {
		all = append(all, m.describe(p))
	}
	return all, nil
}

func (m *simMesh) describe(p state.Pod) api.Pod {
	phase, c := api.PodRunning, api.Container{State: string(pod.Running)}
	var sick bool
	m.locked(func() { sick = slices.Contains(m.sick, p.UID) })
	switch image := p.Containers[0].Image; {
	case p.Migration != "":
		phase = api.PodMigrating
	case p.Stopped:
		phase = api.PodStopped
	case p.Deleting, sick, time.Since(p.Created) < m.delay, image == "unready":
	case image == "crashes":
		c.Restarts = int(time.Since(p.Created) / (10 * time.Second))
	case image == "succeeds":
		phase, c.State = api.PodSucceeded, string(pod.Exited)
	case image == "fails":
		phase, c.State = api.PodFailed, string(pod.Exited)
	default:
		c.Ready = true
	}
	return api.Pod{UID: p.UID, Epoch: p.Epoch, Phase: phase, Containers: []api.Container{c}}
}

func (m *simMesh) must(c state.Command) {
	m.t.Helper()
	r, err := m.Propose(m.t.Context(), c)
	require.NoError(m.t, err)
	require.True(m.t, r.OK, r.Reason)
}

func (m *simMesh) object(kind state.ObjectKind, name string) state.Object {
	o, _ := m.View().Object(state.ObjectKey{Kind: kind, Namespace: state.DefaultNamespace, Name: name})
	return o
}

// draft returns a new or changed object. metadata and spec are the insides of YAML flow mappings.
func (m *simMesh) draft(kind state.ObjectKind, name, metadata, spec string) state.Object {
	o := m.object(kind, name)
	if o.UID == "" {
		o = state.Object{Kind: kind, Namespace: state.DefaultNamespace, Name: name, UID: node.NewID()}
	}
	var err error
	o.Manifest, err = yaml.YAMLToJSON(fmt.Appendf(nil, "{apiVersion: v1, kind: %s, metadata: {name: %s, %s}, spec: {%s}}", kind, name, metadata, spec))
	require.NoError(m.t, err)
	return o
}

func (m *simMesh) put(objects ...state.Object) { m.must(state.ChangeObjects{Put: objects}) }

// apply puts an object, and lets a minute pass.
func (m *simMesh) apply(kind state.ObjectKind, name, spec string, invariants ...func()) state.ObjectStatus {
	m.put(m.draft(kind, name, "", spec))
	m.pass(time.Minute, invariants...)
	return m.object(kind, name).Status
}

// pass lets virtual time pass, and checks the invariants twice a second.
func (m *simMesh) pass(d time.Duration, invariants ...func()) {
	for range 2 * d / time.Second {
		task.Sleep(m.t.Context(), time.Second/2)
		synctest.Wait()
		for _, check := range invariants {
			check()
		}
	}
}

func (m *simMesh) pod(name string) state.Pod {
	p, _ := m.View().Pod(name)
	return p
}

func (m *simMesh) each(field func(state.Pod) string) (all []string) {
	for _, p := range m.View().Pods() {
		all = append(all, field(p))
	}
	return all
}

func (m *simMesh) names() []string { return m.each(func(p state.Pod) string { return p.Name }) }
func (m *simMesh) images() []string {
	return m.each(func(p state.Pod) string { return p.Containers[0].Image })
}

func (m *simMesh) places() []string {
	return m.each(func(p state.Pod) string { return fmt.Sprint(p.Name, p.Addr, p.Node) })
}

func (m *simMesh) serving() int {
	return len(slices.DeleteFunc(m.View().Pods(), func(p state.Pod) bool { return !m.describe(p).Ready() }))
}

func (m *simMesh) keepsServing(n int) func() {
	return func() { require.GreaterOrEqual(m.t, m.serving(), n) }
}

// beginMove opens a move of a pod, and returns a function that aborts it.
func (m *simMesh) beginMove(p state.Pod) (abort func()) {
	id, target := node.NewID(), "ams"
	if p.Node == target {
		target = "fra"
	}
	m.must(state.Reserve{Migration: id, Pod: p.Name, Source: p.Node, Target: target})
	return func() { m.must(state.Abort{Migration: id, Reason: "test"}) }
}

const claim = "volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],"

func runs(image string) string     { return "containers: [{name: main, image: " + image + "}]," }
func templated(spec string) string { return "template: {spec: {" + spec + "}}," }
