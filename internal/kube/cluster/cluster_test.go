package cluster

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// replacement is a move of a bare pod within a cluster, after Prepare. These tests cover the orders of events that are hard to
// arrange with a real API server.
type replacement struct {
	kube.Move
	api            client.Client
	source, target *cluster
	beforeDelete   func() // runs once, between the target's last look at the source's Pod and its deletion
}

func newReplacement(t *testing.T) *replacement {
	r := &replacement{Move: newMove(t, nyc)}
	r.api = fake.NewClientBuilder().
		WithObjects(r.Pod.DeepCopy(), readyNode(t, "status: {images: [{names: ['docker.io/library/redis:7']}]}"), readyNode(t, "metadata: {name: ams}")).
		WithInterceptorFuncs(interceptor.Funcs{
			Create: func(ctx context.Context, api client.WithWatch, object client.Object, options ...client.CreateOption) error {
				if object.GetAnnotations()[annotation.Move] == "" && r.reserved(t) {
					return errors.New(policyName + " denied request")
				}
				if pod, ok := object.(*corev1.Pod); ok {
					pod.Status = r.Pod.Status
				}
				return api.Create(ctx, object, options...)
			},
			Delete: func(ctx context.Context, api client.WithWatch, object client.Object, options ...client.DeleteOption) error {
				if f := r.beforeDelete; f != nil {
					r.beforeDelete = nil
					f()
				}
				return api.Delete(ctx, object, options...)
			},
		}).Build()
	log := slog.New(slog.DiscardHandler)
	r.source, r.target = &cluster{api: r.api, self: ams, log: log}, &cluster{api: r.api, self: nyc, log: log}
	require.NoError(t, r.target.Prepare(t.Context(), r.Move))
	return r
}

func (r *replacement) reserved(t *testing.T) bool {
	found, err := r.source.get(t.Context(), "shop", r.ID, reservationObject(r.Move))
	require.NoError(t, err)
	return found
}

// pod returns the Pod that has the name now, which is empty if there is none.
func (r *replacement) pod(t *testing.T) *corev1.Pod {
	var pod corev1.Pod
	_, err := r.source.get(t.Context(), "shop", "web-0", &pod)
	require.NoError(t, err)
	return &pod
}

func (r *replacement) abort(t *testing.T) (deleted bool) {
	deleted, err := r.source.Abort(t.Context(), r.Move)
	require.NoError(t, err)
	return deleted
}

func TestNameStaysReservedUntilActivate(t *testing.T) {
	r := newReplacement(t)
	require.NoError(t, r.target.Create(t.Context(), r.Move))
	require.NoError(t, r.source.Retire(t.Context(), r.Move))
	require.True(t, r.reserved(t))
	require.NoError(t, r.target.Activate(t.Context(), r.Move))
	require.False(t, r.reserved(t))
	require.True(t, createdFor(r.pod(t), r.ID, "nyc"))
}

func TestNameStaysReservedUntilRecreate(t *testing.T) {
	for _, targetFirst := range []bool{true, false} {
		r := newReplacement(t)
		require.NoError(t, r.target.Create(t.Context(), r.Move))
		if targetFirst {
			require.NoError(t, r.target.Discard(t.Context(), r.Move))
			require.Empty(t, r.pod(t).Name)
		}
		require.True(t, r.abort(t))
		require.True(t, r.reserved(t))
		for range 2 {
			_, err := r.source.Recreate(t.Context(), r.Move, "m-2")
			require.NoError(t, err)
			require.NoError(t, r.target.Discard(t.Context(), r.Move))
			require.True(t, r.reserved(t), "the pod is not restored into the new Pod yet")
		}
		require.False(t, r.abort(t))
		require.False(t, r.reserved(t))
		require.True(t, createdFor(r.pod(t), "m-2", "ams"))
	}
}

func TestAbortStopsADeletionInFlight(t *testing.T) {
	r := newReplacement(t)
	r.beforeDelete = func() { require.False(t, r.abort(t)) }
	require.ErrorContains(t, r.target.Create(t.Context(), r.Move), "the source has aborted")
	require.Equal(t, r.Pod.UID, r.pod(t).UID)
	require.Empty(t, r.pod(t).Annotations)
	require.False(t, r.reserved(t))
}

func TestPodThatSomeoneElseDeletedIsNotRecreated(t *testing.T) {
	for _, lastMoment := range []bool{true, false} {
		r := newReplacement(t)
		remove := func() { require.NoError(t, r.api.Delete(t.Context(), r.pod(t))) }
		if lastMoment {
			r.beforeDelete = remove
		} else {
			remove()
		}
		require.ErrorIs(t, r.target.Create(t.Context(), r.Move), errSourceDeleted)
		require.False(t, r.abort(t))
		_, gone := r.source.Recreate(t.Context(), r.Move, "m-2")
		require.ErrorIs(t, gone, kube.ErrPodGone)
		require.Empty(t, r.pod(t).Name)
		require.False(t, r.reserved(t))
	}
}

func TestAnotherPodOfTheNameIsLeftAlone(t *testing.T) {
	r := newReplacement(t)
	before := r.pod(t)
	r.ID, r.Pod.UID = "m-other", "another"
	require.Error(t, r.target.Prepare(t.Context(), r.Move))
	require.Error(t, r.target.Create(t.Context(), r.Move))
	require.NoError(t, r.target.Discard(t.Context(), r.Move))
	require.NoError(t, r.source.Retire(t.Context(), r.Move))
	require.Equal(t, before, r.pod(t))
}

func TestNewPodMustHaveTheAddress(t *testing.T) {
	r := newReplacement(t)
	r.Pod.Status.PodIP = "10.244.2.6" // the new Pod gets this status
	require.ErrorContains(t, r.target.Create(t.Context(), r.Move), `has the address "10.244.2.6" instead of 10.244.1.4`)
}

func TestReservationExpiresByTheServersClock(t *testing.T) {
	m, now := newMove(t, nyc), metav1.NewTime(time.Now().Add(7*time.Minute).Truncate(time.Second))
	api := fake.NewClientBuilder().WithInterceptorFuncs(interceptor.Funcs{
		Create: func(_ context.Context, _ client.WithWatch, object client.Object, _ ...client.CreateOption) error {
			if _, isPod := object.(*corev1.Pod); isPod {
				return errors.New(policyName + " denied request")
			}
			object.SetCreationTimestamp(now)
			return nil
		},
	}).Build()
	c, written := &cluster{api: api, self: nyc}, reservationObject(m)
	require.NoError(t, c.holdWorkload(t.Context(), m, &metav1.OwnerReference{UID: "owner"}))
	require.NoError(t, api.Get(t.Context(), client.ObjectKeyFromObject(written), written))
	require.Equal(t, map[string]any{"ownerUID": "owner", "expires": now.Add(workloadHold).UTC().Format(time.RFC3339)}, written.Object["spec"])
}

func TestCreateNeedsTheNamespacesConsent(t *testing.T) {
	api := fake.NewClientBuilder().WithObjects(decode[corev1.Namespace](t, "metadata: {name: shop}"), readyNode(t, "metadata: {name: fra}")).Build()
	err := New(api, fra, slog.New(slog.DiscardHandler)).Create(t.Context(), newMove(t, fra))
	require.ErrorContains(t, err, "no namespace shop that accepts pods from cluster east")
}

func TestScaleCountsEachMoveOnce(t *testing.T) {
	set := decode[appsv1.ReplicaSet](t, "{metadata: {namespace: shop, name: web}, spec: {replicas: 1}}")
	c := &cluster{api: fake.NewClientBuilder().WithObjects(set).Build()}
	m := newMove(t, fra)
	m.Workload = &kube.Workload{Kind: kindReplicaSet, Reference: kube.Reference{Name: "web"}}
	for _, m.ID = range []string{"m-1", "m-1", "m-2", "m-1"} {
		require.NoError(t, c.scale(t.Context(), m, "", +1))
	}
	require.NoError(t, c.api.Get(t.Context(), client.ObjectKeyFromObject(set), set))
	require.EqualValues(t, 3, *set.Spec.Replicas)
}
