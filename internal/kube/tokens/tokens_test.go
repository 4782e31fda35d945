package tokens

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
	"github.com/drover-mesh/drover/state"
)

// world is a mesh of three clusters with one node each, which has its cluster's name. The pod web starts in east.
type world struct {
	t       *testing.T
	machine *state.Machine
	keepers map[string]*Keeper
	pod     *corev1.Pod
	issued  int
	down    bool // east's agent
}

type meshNode struct {
	*world
	name string
}

func (n meshNode) View() state.View                      { return n.machine.View() }
func (n meshNode) Watch(context.Context) <-chan struct{} { return nil }
func (n meshNode) Node() string                          { return n.name }

func (n meshNode) HomeToken(ctx context.Context, uid string) (kube.Token, error) {
	if n.down {
		return kube.Token{}, errors.New("east is down")
	}
	pod, _ := n.View().PodByUID(uid)
	return n.keepers["east"].Issue(ctx, n.View(), pod)
}

func defaultPod() *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web", UID: "u1", Annotations: map[string]string{}},
		Spec: corev1.PodSpec{NodeName: "east", ServiceAccountName: "reader", Volumes: []corev1.Volume{{Name: "api", VolumeSource: corev1.VolumeSource{
			Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
				{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token", ExpirationSeconds: new(int64(injectedSeconds))}},
				{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: corev1.LocalObjectReference{Name: rootCA}, Items: []corev1.KeyToPath{{Key: caKey, Path: caKey}}}},
				{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "vault", Audience: "vault"}},
			}},
		}}}},
		Status: corev1.PodStatus{PodIP: "10.240.0.5"},
	}
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, machine: state.New(), keepers: map[string]*Keeper{}, pod: defaultPod()}
	w.apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"east", "west", "north"} {
		w.apply(state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v1", state.LevelKubernetes)}})
		ca := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "drover", Name: rootCA}, Data: map[string]string{caKey: "CA of " + name}}
		objects := []client.Object{ca}
		if name == "east" {
			objects = append(objects, w.pod.DeepCopy())
		}
		c := interceptor.NewClient(kubetest.Client(t, objects...), interceptor.Funcs{SubResourceCreate: w.requestToken})
		k := New(c, "drover", slog.New(slog.DiscardHandler))
		k.cluster, k.mesh, w.keepers[name] = name, meshNode{w, name}, k
		close(k.started)
	}
	w.apply(state.RaiseFeatureLevel{Level: state.LevelKubernetes})
	for i, name := range []string{"east", "west", "north"} {
		network := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(240 + i)}), 16)
		w.apply(state.JoinCluster{Node: name, Kubernetes: state.KubernetesNode{Cluster: name, ClusterUID: name, Name: name, ClusterCIDRs: []netip.Prefix{network}}})
	}
	w.apply(state.AdoptPod{
		Name: "web.ns.east", UID: "u1", Manifest: []byte("{}"), Containers: []state.Container{{Name: "app"}}, Addr: netip.MustParseAddr(w.pod.Status.PodIP),
		Node: "east", Kubernetes: state.KubernetesPod{Namespace: "ns", Name: "web", Clusters: []string{"east"}},
	})
	return w
}

// requestToken issues a token that names its service account and its Secret, which must exist.
func (w *world) requestToken(ctx context.Context, c client.Client, _ string, account, object client.Object, _ ...client.SubResourceCreateOption) error {
	r := object.(*authenticationv1.TokenRequest)
	w.issued++
	r.Status.Token = fmt.Sprint(account.GetName(), " ", r.Spec.BoundObjectRef.Name, " ", w.issued)
	r.Status.ExpirationTimestamp = metav1.NewTime(time.Now().Add(time.Duration(*r.Spec.ExpirationSeconds) * time.Second))
	if r.Spec.BoundObjectRef.Kind == "Pod" {
		return nil
	}
	return c.Get(ctx, client.ObjectKey{Namespace: account.GetNamespace(), Name: r.Spec.BoundObjectRef.Name}, &corev1.Secret{})
}

func (w *world) apply(c state.Command) {
	r := w.machine.Apply(c)
	require.True(w.t, r.OK, r.Reason)
}

// begin begins a move, and returns the target's Pod.
func (w *world) begin(id, from, to string) (kube.Move, *corev1.Pod) {
	w.apply(state.Reserve{Migration: id, Pod: "web.ns.east", Source: from, Target: to})
	m := kube.Move{ID: id, UID: "u1", Home: "east", Source: kube.Place{Cluster: from}, Target: kube.Place{Cluster: to}, Pod: w.pod, TargetName: "web"}
	clone := w.pod.DeepCopy()
	require.NoError(w.t, w.keepers[to].Create(w.t.Context(), m, clone))
	return m, clone
}

func (w *world) move(id, from, to string) {
	_, w.pod = w.begin(id, from, to)
	w.passAll(0) // nothing is removed in the middle of a move
	migration, _ := w.machine.View().Migration(id)
	w.apply(state.Activate{Migration: id, Node: to, Epoch: migration.Epoch})
	w.applyAndWake(state.Complete{Migration: id, Node: to}, from, to, "east")
	pod, _ := w.machine.View().PodByUID("u1")
	k := *pod.Kubernetes
	k.Clusters = append(slices.Clone(k.Clusters), to)
	w.apply(state.DescribePod{UID: "u1", Epoch: pod.Epoch, Kubernetes: k})
}

// applyAndWake requires that a command makes Run look for work in those clusters.
func (w *world) applyAndWake(c state.Command, clusters ...string) {
	before := w.machine.View()
	w.apply(c)
	for _, name := range clusters {
		k := w.keepers[name]
		require.NotEqual(w.t, k.crossingPods(before), k.crossingPods(w.machine.View()), "%s misses %T", name, c)
	}
}

func (w *world) passAll(after time.Duration) {
	for _, k := range w.keepers {
		_, err := k.pass(w.t.Context(), time.Now().Add(after))
		require.NoError(w.t, err)
	}
}

// secrets returns the tokens in all Secrets, by cluster and name.
func (w *world) secrets() map[string]string {
	found := map[string]string{}
	for name, k := range w.keepers {
		var list corev1.SecretList
		require.NoError(w.t, k.client.List(w.t.Context(), &list))
		records, err := k.records(w.t.Context(), client.HasLabels{recordLabel})
		require.NoError(w.t, err)
		require.Len(w.t, records, len(list.Items))
		for _, s := range list.Items {
			found[name+"/"+s.Name] = string(s.Data[tokenKey]) + string(s.Data[caKey])
		}
	}
	return found
}

func TestAPodStaysAClientOfItsHome(t *testing.T) {
	w := newWorld(t)
	w.move("m1", "east", "west")
	w.passAll(0)
	require.Equal(t, map[string]string{"east/drover-token-m1": "", "west/drover-token-m1": "reader drover-token-m1 1CA of east"}, w.secrets())
	sources := w.pod.Spec.Volumes[0].Projected.Sources
	require.Equal(t, []corev1.KeyToPath{{Key: tokenKey, Path: "token"}}, sources[0].Secret.Items)
	require.Equal(t, "drover-token-m1", sources[1].Secret.Name)
	require.Equal(t, "vault", sources[2].ServiceAccountToken.Audience)

	w.down = true
	now := time.Now().Add(maxRenewal + time.Minute)
	next, err := w.keepers["west"].pass(t.Context(), now)
	require.ErrorContains(t, err, "east is down")
	require.Equal(t, now.Add(retryInterval), next)
	w.down = false
	w.passAll(maxRenewal + time.Minute)
	require.Equal(t, "reader drover-token-m1 2CA of east", w.secrets()["west/drover-token-m1"])

	w.pod.Spec.ServiceAccountName = "admin" // only home says who the pod is
	w.move("m2", "west", "north")
	w.passAll(0)
	require.Equal(t, map[string]string{"east/drover-token-m1": "", "north/drover-token-m2": "reader drover-token-m1 3CA of east"}, w.secrets())

	w.move("m3", "north", "east")
	require.Equal(t, defaultPod().Spec.Volumes, w.pod.Spec.Volumes)
	require.Empty(t, w.pod.Annotations)
	w.passAll(0)
	require.Equal(t, map[string]string{"east/drover-token-m1": ""}, w.secrets(), "the cached token must stay valid for a minute")
	w.passAll(holdTime + time.Second)
	require.Empty(t, w.secrets())
}

func TestTheTokenIsRevokedWhenThePodEnds(t *testing.T) {
	w := newWorld(t)
	w.move("m1", "east", "west")
	w.applyAndWake(state.DeletePod{Name: "web.ns.east", UID: "u1"}, "east", "west")
	w.passAll(0)
	require.Empty(t, w.secrets())
}

func TestAPodThatStartsAgainGetsItsPresentClustersToken(t *testing.T) {
	w := newWorld(t)
	w.move("m1", "east", "west")
	w.pod.Spec.NodeName = "west"
	west := w.keepers["west"]
	require.NoError(t, west.client.Create(t.Context(), w.pod))
	w.apply(state.DeletePod{Name: "web.ns.east", UID: "u1"})
	w.passAll(0)
	require.Equal(t, map[string]string{"west/drover-token-m1": "reader web 2CA of west"}, w.secrets())

	clone, place := w.pod.DeepCopy(), kube.Place{Cluster: "west"}
	require.NoError(t, west.Create(t.Context(), kube.Move{Home: "west", Source: place, Target: place, Pod: w.pod}, clone))
	require.Equal(t, defaultPod().Spec.Volumes, clone.Spec.Volumes)
	require.NoError(t, west.client.Delete(t.Context(), w.pod))
	w.passAll(0)
	require.Empty(t, w.secrets())
}

func TestAnAbortRevokesTheToken(t *testing.T) {
	w := newWorld(t)
	m, _ := w.begin("m1", "east", "west")
	w.applyAndWake(state.Abort{Migration: "m1"}, "east")
	require.NoError(t, w.keepers["west"].Discard(t.Context(), m))
	require.Equal(t, map[string]string{"east/drover-token-m1": ""}, w.secrets())
	w.passAll(0)
	require.Empty(t, w.secrets())
	_, err := w.keepers["west"].mesh.HomeToken(t.Context(), "u1")
	require.ErrorContains(t, err, "is not leaving its home")
}

func TestANodeWithAnOldViewRevokesNothing(t *testing.T) {
	w := newWorld(t)
	w.move("m1", "east", "west")
	w.machine = state.New()
	w.passAll(0)
	require.Len(t, w.secrets(), 2)
}

func TestTheOldPodIsHeldOnlyForAClient(t *testing.T) {
	w := newWorld(t)
	k, ctx := w.keepers["east"], t.Context()
	finalizers := func() []string {
		var pod corev1.Pod
		require.NoError(t, client.IgnoreNotFound(k.client.Get(ctx, client.ObjectKeyFromObject(w.pod), &pod)))
		return pod.Finalizers
	}
	m := kube.Move{Pod: w.pod, TargetName: "web-2"}
	require.NoError(t, k.Begin(ctx, m))
	require.Empty(t, finalizers())

	m.APIClient = true
	require.NoError(t, errors.Join(k.Begin(ctx, m), k.Abort(ctx, m)))
	require.Empty(t, finalizers())
	require.NoError(t, errors.Join(k.Begin(ctx, m), k.client.Delete(ctx, w.pod)))
	w.passAll(holdTime - 5*time.Second)
	require.Equal(t, []string{Finalizer}, finalizers())
	w.passAll(holdTime + time.Second)
	require.Empty(t, finalizers())
}

func TestWarnings(t *testing.T) {
	k := newWorld(t).keepers["east"]
	m := kube.Move{Pod: defaultPod(), TargetName: "web", APIClient: true}
	f, _ := k.Check(t.Context(), m)
	require.Contains(t, f.Warnings[0], "service account reader can fail with 401")
	m.Target.Cluster = "west"
	f, _ = k.Check(t.Context(), m)
	require.Empty(t, f)
	f, _ = k.Plan(t.Context(), &m)
	require.Contains(t, f.Warnings[0], `volume api has a token for the audience "vault"`)
}

// The annotation can be edited, but must never make a pod mount another Secret or ConfigMap.
func FuzzSourcesAnnotation(f *testing.F) {
	away := defaultPod()
	require.NoError(f, useSecret(away, kube.TokenSecretPrefix+"m1"))
	f.Add(away.Annotations[sourcesAnnotation])
	f.Add(`{"api":[{"secret":{"name":"other"}},{"configMap":{"name":"other"}},{"secret":{"name":"other"}}]}`)
	f.Add(`{"api":[]}`)
	f.Fuzz(func(t *testing.T, saved string) {
		pod := away.DeepCopy()
		pod.Annotations[sourcesAnnotation] = saved
		pod, err := withOwnTokens(pod)
		if err != nil {
			return
		}
		for _, s := range pod.Spec.Volumes[0].Projected.Sources {
			require.True(t, s.ServiceAccountToken != nil || s.Secret != nil && isOurs(s.Secret.Name) || s.ConfigMap != nil && s.ConfigMap.Name == rootCA)
		}
	})
}
