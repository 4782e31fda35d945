package endpoints

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
	"github.com/drover-mesh/drover/state"
)

func service(name string, selector map[string]string) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: corev1.ServiceSpec{
		Selector: selector, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol},
		Ports: []corev1.ServicePort{
			{Name: "named", Protocol: corev1.ProtocolTCP, TargetPort: intstr.FromString("http")},
			{Name: "numbered", Protocol: corev1.ProtocolUDP, TargetPort: intstr.FromInt32(53)},
			{Name: "missing", Protocol: corev1.ProtocolUDP, TargetPort: intstr.FromString("http")},
		},
	}}
}

func TestSliceFollowsThePod(t *testing.T) {
	pod, mesh := kubetest.Pod("web", "ams"), kubetest.NewMesh(t)
	pod.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{Name: "http", ContainerPort: 8080}}}}
	foreign := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "foreign"}}
	api := kubetest.Client(t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, foreign,
		service("web", pod.Labels), service("other", map[string]string{"app": "db"}), service("manual", nil))
	slices := func() []discoveryv1.EndpointSlice {
		_, err := (&reconciler{cache: api, api: api, cluster: "east", mesh: mesh}).Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKey{Name: "shop"}})
		require.NoError(t, err)
		var list discoveryv1.EndpointSliceList
		require.NoError(t, api.List(t.Context(), &list))
		require.Equal(t, foreign.Name, list.Items[0].Name)
		return list.Items[1:]
	}
	mesh.Adopt(pod)
	require.Empty(t, slices())

	complete := mesh.Reserve("out", "web", "west-fra")
	during := slices()
	require.Len(t, during, 1)
	require.Equal(t, "web", during[0].Labels[discoveryv1.LabelServiceName])
	require.Equal(t, []string{pod.Status.PodIP}, during[0].Endpoints[0].Addresses)
	require.True(t, *during[0].Endpoints[0].Conditions.Ready)
	ports := map[string]int32{}
	for _, port := range during[0].Ports {
		ports[*port.Name] = *port.Port
	}
	require.Equal(t, map[string]int32{"named": 8080, "numbered": 53}, ports)
	complete("web")
	require.Equal(t, during, slices(), "it is not written again")

	moved, _ := mesh.View().Pod("web")
	unready := *moved.Kubernetes
	unready.Unready = true
	mesh.Apply(state.DescribePod{UID: moved.UID, Epoch: moved.Epoch, Kubernetes: unready})
	require.False(t, *slices()[0].Endpoints[0].Conditions.Ready)

	complete = mesh.Reserve("back", "web", "east-nyc")
	require.Len(t, slices(), 1)
	complete("web")
	require.Empty(t, slices())
}

func TestSliceStaysUntilKubernetesListsThePod(t *testing.T) {
	pod, mesh := kubetest.Pod("web", "ams"), kubetest.NewMesh(t)
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	api := kubetest.Client(t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}, pod, service("web", pod.Labels))
	ours := func(retry time.Duration) []discoveryv1.EndpointSlice {
		result, err := (&reconciler{cache: api, api: api, cluster: "east", mesh: mesh}).Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKey{Name: "shop"}})
		require.NoError(t, err)
		require.Equal(t, retry, result.RequeueAfter)
		var list discoveryv1.EndpointSliceList
		require.NoError(t, api.List(t.Context(), &list, client.MatchingLabelsSelector{Selector: Selector()}))
		return list.Items
	}
	mesh.Adopt(pod)
	complete := mesh.Reserve("over", "web", "east-nyc")
	theirs := ours(0)[0]
	complete("web")
	require.Len(t, ours(handOverPoll), 1)

	theirs.ObjectMeta = metav1.ObjectMeta{Namespace: "shop", Name: "theirs", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}}
	require.NoError(t, api.Create(t.Context(), &theirs))
	require.Empty(t, ours(0))
}

func TestPodThatIsAwayKeepsTrafficDistributionOn(t *testing.T) {
	hints := func(distribution *string) *discoveryv1.EndpointHints {
		s := service("web", nil)
		s.Spec.TrafficDistribution = distribution
		return sliceFor(s, state.Pod{Kubernetes: &state.KubernetesPod{}}, &corev1.Pod{}).Endpoints[0].Hints
	}
	require.Nil(t, hints(nil))
	byZone, byNode := hints(new("PreferClose")), hints(new("PreferSameNode"))
	require.Len(t, byZone.ForZones, 1)
	require.Empty(t, byZone.ForNodes, "an API server before 1.34 drops them")
	require.Len(t, byNode.ForZones, 1)
	require.Len(t, byNode.ForNodes, 1)
}

func TestOnlyNamespacesInWhichThePodRan(t *testing.T) {
	now := time.Now()
	pod := state.Pod{Created: now, Kubernetes: &state.KubernetesPod{Namespace: "shop", Clusters: []string{"east", "west"}}}
	for _, c := range []struct {
		cluster, name string
		age           time.Duration
		accepts       string
		want          bool
	}{
		{"east", "shop", time.Hour, "", true},
		{"east", "bank", time.Hour, "west", false},
		{"north", "shop", time.Hour, "east", false},
		{"east", "shop", -time.Hour, "west", false},
		{"west", "shop", -time.Hour, "", false},
		{"west", "shop", -time.Hour, "east", true},
	} {
		namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
			Name: c.name, CreationTimestamp: metav1.NewTime(now.Add(-c.age)), Annotations: map[string]string{annotation.AcceptFrom: c.accepts},
		}}
		require.Equal(t, c.want, kube.RanIn(pod, c.cluster, namespace), "%+v", c)
	}
}
