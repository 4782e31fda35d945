package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
	"github.com/drover-mesh/drover/state"
)

func TestListerSeparatesMovablePodsFromTheRest(t *testing.T) {
	cores := func(n string) corev1.ResourceList {
		return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(n)}
	}
	pod := func(name, class string) *corev1.Pod {
		p := kubetest.Pod(name, "ams")
		p.Spec.RuntimeClassName = &class
		p.Spec.Containers = []corev1.Container{{Name: "app", Resources: corev1.ResourceRequirements{Requests: cores("1")}}}
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "app", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
		return p
	}
	crashing, done, daemon := pod("crashing", "drover"), pod("done", "drover"), pod("daemon", "drover")
	crashing.Status.ContainerStatuses, done.Status.Phase = nil, corev1.PodSucceeded
	daemon.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Controller: new(true)}}
	server := kubetest.Client(t, pod("web", "drover"), pod("plain", "runc"), crashing, done, daemon,
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Annotations: map[string]string{annotation.AcceptFrom: "west, north"}}},
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "bank"}},
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "ams"}, Status: corev1.NodeStatus{Allocatable: cores("8")}, Spec: corev1.NodeSpec{
			Taints: []corev1.Taint{{Key: "gpu", Effect: corev1.TaintEffectNoSchedule}, {Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule}},
		}})
	l := &Lister{API: server, Name: "ams"}
	_, err := l.Pods(t.Context())
	require.ErrorContains(t, err, "not started", "an empty list would let a drain succeed")
	l.UseCache(server)

	pods, err := l.Pods(t.Context())
	require.NoError(t, err)
	unmovable := map[string]string{}
	for _, p := range pods {
		unmovable[p.Name] = p.Unmovable
		require.EqualValues(t, 1000, p.Requests.CPU)
	}
	require.Equal(t, map[string]string{"web": "", "crashing": "container app is not running"}, unmovable)

	node, err := l.Node(t.Context())
	require.NoError(t, err)
	require.Equal(t, state.Inventory{
		Capacity: state.Resources{CPU: 6000}, Taints: []state.Taint{{Key: "gpu", Effect: state.NoSchedule}}, Accepts: map[string][]string{"shop": {"west", "north"}},
	}, node)
}
