package controller

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
	"github.com/drover-mesh/drover/state"
)

// call is a call of Mesh.Move that the test answers.
type call struct {
	kube.Request
	api.Progress
	result chan error
}

type testMesh struct {
	*kubetest.Mesh
	calls     chan call
	cancelled sync.Map
	reported  []bool
	aborted   []string
}

func (m *testMesh) Move(ctx context.Context, r kube.Request, p api.Progress) (api.Report, error) {
	c := call{r, p, make(chan error)}
	m.calls <- c
	select {
	case err := <-c.result:
		return api.Report{To: "west-fra", DowntimeMS: 41.6, TotalMS: 900}, err
	case <-ctx.Done():
		return api.Report{}, ctx.Err()
	}
}

func (m *testMesh) Cancel(id string) { m.cancelled.Store(id, true) }

func (m *testMesh) DryRun(context.Context, kube.Request) (api.Preflight, error) {
	return api.Preflight{To: "west-fra", Refusals: []api.Refusal{{Container: "app", Reason: "it uses a GPU", Cure: "stop it"}}}, nil
}

func (m *testMesh) MeshPod(uid types.UID) (state.Pod, bool) { return m.View().PodByUID(string(uid)) }

func (m *testMesh) Join(context.Context, state.KubernetesNode) error { return nil }

func (m *testMesh) SetReady(_ context.Context, _ types.UID, ready bool) error {
	m.reported = append(m.reported, ready)
	return nil
}

// fixture is the agent of ams and the leader of east, in virtual time. The pod web runs on ams.
type fixture struct {
	t      *testing.T
	api    client.Client
	mesh   *testMesh
	pod    *corev1.Pod
	node   *node
	leader *leader
	stop   context.CancelFunc // stops the agent
	down   atomic.Bool        // the agent can't reach the API server
	writes atomic.Int32
}

func run(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, mesh: &testMesh{Mesh: kubetest.NewMesh(t), calls: make(chan call, 10)}, pod: kubetest.Pod("web", "ams")}
		server := kubetest.Client(t, f.pod, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "ams"}})
		f.api = server
		s := store{events: &record.FakeRecorder{}, Client: interceptor.NewClient(server, interceptor.Funcs{
			SubResourceUpdate: func(ctx context.Context, c client.Client, _ string, o client.Object, _ ...client.SubResourceUpdateOption) error {
				if f.down.Load() {
					return errors.New("connection refused")
				}
				f.writes.Add(1)
				return c.Status().Update(ctx, o)
			},
		})}
		f.leader = &leader{store: s, cache: server, cluster: "east", mesh: f.mesh, since: sync.OnceValue(time.Now)}
		f.startAgent()
		test(t, f)
	})
}

func (f *fixture) startAgent() {
	var ctx context.Context
	ctx, f.stop = context.WithCancel(f.t.Context())
	f.node = newNode(ctx, f.leader.store, kube.Place{Cluster: "east", Node: "ams"}, f.mesh, slog.New(slog.DiscardHandler))
}

func (f *fixture) create(name string, spec v1alpha1.MigrationSpec, labels ...string) *v1alpha1.Migration {
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, Labels: map[string]string{}}, Spec: spec}
	for _, label := range labels {
		m.Labels[label] = "true"
	}
	require.NoError(f.t, f.api.Create(f.t.Context(), m))
	return m
}

// reconcile lets the agent look at a Migration, and returns it a little later.
func (f *fixture) reconcile(m *v1alpha1.Migration) *v1alpha1.Migration {
	require.NoError(f.t, ignoreStale(f.node.reconcile(f.t.Context(), f.api, client.ObjectKeyFromObject(m))))
	return f.after(2*time.Second, m)
}

// after returns a Migration once some virtual time has passed, or nil if it is gone.
func (f *fixture) after(d time.Duration, m *v1alpha1.Migration) *v1alpha1.Migration {
	<-time.After(d)
	synctest.Wait()
	now := &v1alpha1.Migration{}
	if err := f.api.Get(f.t.Context(), client.ObjectKeyFromObject(m), now); err != nil {
		require.NoError(f.t, client.IgnoreNotFound(err))
		return nil
	}
	return now
}

func (f *fixture) isCancelled(m *v1alpha1.Migration) bool {
	f.after(time.Second, m)
	_, ok := f.mesh.cancelled.Load(m.MoveID())
	return ok
}

func TestMoveOutlastsTheAPIServerAndWritesRarely(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web", Mode: "hybrid", DowntimeBudget: &metav1.Duration{Duration: time.Second}}))
		require.Equal(t, "east/ams", m.Status.Source.String())
		require.Equal(t, []string{v1alpha1.Finalizer}, m.Finalizers)
		c := <-f.mesh.calls
		require.Equal(t, api.MoveOptions{Mode: "hybrid", Budget: time.Second}, c.Options)

		f.writes.Store(0)
		c.Started(api.Move{To: "west-fra"})
		for i := range 1000 {
			c.Event(api.Event{Step: "precopy", State: api.StepProgress, BytesDone: int64(i)})
			<-time.After(time.Millisecond)
		}
		m = f.after(time.Second, m)
		require.Equal(t, []v1alpha1.Step{{Name: "precopy", State: "progress", BytesDone: 999}}, m.Status.Steps)
		require.LessOrEqual(t, f.writes.Load(), int32(4))

		f.down.Store(true)
		f.mesh.Adopt(f.pod)
		f.mesh.Reserve(c.ID, "web", "west-fra")("web-2")
		c.Event(api.Event{Step: "precopy", State: api.StepDone, Note: "2 rounds; inodes change", Warnings: "inodes change"})
		c.result <- nil
		require.Equal(t, v1alpha1.Running, f.after(time.Hour, m).Status.Phase)
		f.down.Store(false)
		s := f.after(2*time.Second, m).Status
		require.Equal(t, "web runs on west/fra as web-2", s.Message)
		require.Equal(t, "2 rounds", s.Steps[0].Note)
		require.Equal(t, []string{"inodes change"}, s.Warnings)
		require.Equal(t, 42*time.Millisecond, s.Cost.Downtime.Duration)
		require.True(t, meta.IsStatusConditionTrue(s.Conditions, v1alpha1.ConditionComplete))
		require.Empty(t, f.mesh.calls)
	})
}

func TestProgressIsNotWrittenDuringAShortPause(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web"}))
		c := <-f.mesh.calls
		f.after(2*time.Second, m)
		c.Event(api.Event{Step: "freeze", State: api.StepStarted})
		require.Empty(t, f.after(400*time.Millisecond, m).Status.Step)
		require.Equal(t, "freeze", f.after(200*time.Millisecond, m).Status.Step, "a long pause is shown")
		c.result <- nil
	})
}

func TestRestartedAgentResumesWithoutThePod(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web"}))
		first := <-f.mesh.calls
		f.stop()
		require.Equal(t, v1alpha1.Running, f.after(time.Second, m).Status.Phase)
		require.NoError(t, f.api.Delete(t.Context(), f.pod))

		f.startAgent()
		f.reconcile(m)
		(<-f.mesh.calls).result <- api.Errorf(api.Unavailable, "", "no quorum yet")
		second := <-f.mesh.calls
		require.Equal(t, first.ID, second.ID)
		require.Nil(t, second.Pod)
		second.result <- nil
		require.Equal(t, v1alpha1.Succeeded, f.after(time.Second, m).Status.Phase)
	})
}

func TestWhatCancelsAMove(t *testing.T) {
	for reason, act := range map[v1alpha1.Reason]func(*fixture, *v1alpha1.Migration){
		v1alpha1.ReasonCancelled: func(f *fixture, m *v1alpha1.Migration) {
			require.NoError(f.t, f.api.Delete(f.t.Context(), m))
			f.reconcile(m)
		},
		v1alpha1.ReasonPodDeleted: func(f *fixture, _ *v1alpha1.Migration) { f.node.podDeleted(f.pod) },
	} {
		run(t, func(t *testing.T, f *fixture) {
			m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web"}))
			replaced := f.pod.DeepCopy()
			replaced.Annotations = map[string]string{annotation.ReplacedBy: m.MoveID()}
			f.node.podDeleted(replaced)
			f.node.podDeleted(kubetest.Pod("other", "ams"))
			require.False(t, f.isCancelled(m))

			act(f, m)
			require.True(t, f.isCancelled(m))
			require.Equal(t, v1alpha1.Running, f.lead(m).Status.Phase, "the rollback is not done")
			(<-f.mesh.calls).result <- api.Errorf(api.Aborted, "", "it was cancelled at step precopy")
			m = f.after(time.Second, m)
			require.Equal(t, v1alpha1.Cancelled, m.Status.Phase)
			require.Equal(t, reason, m.Status.Reason)
			require.Equal(t, reason == v1alpha1.ReasonCancelled, f.lead(m) == nil)
		})
	}
}

func TestSecondMigrationOfAPodIsRefused(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.reconcile(f.create("first", v1alpha1.MigrationSpec{Pod: "web"}))
		second := f.reconcile(f.create("second", v1alpha1.MigrationSpec{Pod: "web"}))
		require.Equal(t, "Migration first is moving the pod already", second.Status.Message)
		require.Len(t, f.mesh.calls, 1)
	})
}

func TestEvictedPodsMoveOneAtATime(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		require.NoError(t, f.api.Create(t.Context(), kubetest.Pod("db", "ams")))
		f.reconcile(f.create("first", v1alpha1.MigrationSpec{Pod: "web"}, v1alpha1.EvictionLabel))
		second := f.reconcile(f.create("second", v1alpha1.MigrationSpec{Pod: "db"}, v1alpha1.EvictionLabel))
		require.Equal(t, v1alpha1.Pending, second.Status.Phase)
		(<-f.mesh.calls).result <- nil
		require.Equal(t, "db", (<-f.mesh.calls).Pod.Name)
	})
}

func TestDryRunListsRefusalsAndMovesNothing(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		m := f.reconcile(f.create("m", v1alpha1.MigrationSpec{Pod: "web", DryRun: true}))
		require.Equal(t, v1alpha1.Refused, m.Status.Phase)
		require.Equal(t, []v1alpha1.Refusal{{Subject: "app", Reason: "it uses a GPU", Fix: "stop it"}}, m.Status.Refusals)
		require.Empty(t, f.mesh.calls)
	})
}
