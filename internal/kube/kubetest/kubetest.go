// Package kubetest gives unit tests a mesh of two clusters and an in-memory API server.
package kubetest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	k8stypes "k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/state"
)

// Client returns a client of an in-memory API server. Like a real one, it gives new objects a UID and a creation time.
func Client(t *testing.T, objects ...client.Object) client.WithWatch {
	t.Helper()
	types := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(types), v1alpha1.AddToScheme(types)); err != nil {
		t.Fatal(err)
	}
	// The default tracker also tracks managed fields, and takes long to load their schema.
	tracker := clienttesting.NewObjectTracker(types, serializer.NewCodecFactory(types).UniversalDecoder())
	return fake.NewClientBuilder().WithScheme(types).WithObjectTracker(tracker).WithStatusSubresource(&v1alpha1.Migration{}).WithObjects(objects...).
		WithInterceptorFuncs(interceptor.Funcs{Create: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.CreateOption) error {
			o.SetUID(k8stypes.UID(strings.ToLower(rand.Text())))
			o.SetCreationTimestamp(metav1.Now())
			return c.Create(ctx, o, options...)
		}}).Build()
}

// Mesh is a real state machine with the nodes east-ams, east-nyc and west-fra. Their Node objects are ams, nyc and fra.
type Mesh struct {
	t       *testing.T
	mu      sync.Mutex
	machine *state.Machine
}

// NewMesh returns a mesh without pods.
func NewMesh(t *testing.T) *Mesh {
	t.Helper()
	m := &Mesh{t: t, machine: state.New()}
	m.Apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	nodes := [][3]string{{"east", "ams", "10.244.0.0/16"}, {"east", "nyc", "10.244.0.0/16"}, {"west", "fra", "10.245.0.0/16"}}
	for _, n := range nodes {
		m.Apply(state.RegisterNode{Node: state.Node{Name: n[0] + "-" + n[1], Site: n[0], Version: state.VersionWithLevel("v1", state.LevelKubernetes)}})
	}
	m.Apply(state.RaiseFeatureLevel{Level: state.LevelKubernetes})
	for _, n := range nodes {
		m.Apply(state.JoinCluster{Node: n[0] + "-" + n[1], Kubernetes: state.KubernetesNode{
			Cluster: n[0], ClusterUID: n[0], Name: n[1], ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(n[2])},
		}})
	}
	return m
}

// View returns the current state.
func (m *Mesh) View() state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.machine.View()
}

// Watch never signals: tests call their reconcilers themselves.
func (m *Mesh) Watch(context.Context) <-chan struct{} { return nil }

// Apply applies a command that must succeed.
func (m *Mesh) Apply(c state.Command) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.machine.Apply(c); !r.OK {
		m.t.Errorf("%+v: %s", c, r.Reason)
	}
}

// Adopt adds a pod of east to the mesh, under its own name.
func (m *Mesh) Adopt(pod *corev1.Pod) {
	m.t.Helper()
	manifest, err := json.Marshal(pod)
	if err != nil {
		m.t.Fatal(err)
	}
	m.Apply(state.AdoptPod{
		Name: pod.Name, UID: string(pod.UID), Manifest: manifest, Containers: []state.Container{{Name: "app"}},
		Addr: netip.MustParseAddr(pod.Status.PodIP), Node: "east-" + pod.Spec.NodeName, Created: pod.CreationTimestamp.Time,
		Kubernetes: state.KubernetesPod{Namespace: pod.Namespace, Name: pod.Name, Clusters: []string{"east"}},
	})
}

// Reserve opens a move. The returned function completes it, and gives the pod's new object a name.
func (m *Mesh) Reserve(id, pod, target string) (complete func(name string)) {
	m.t.Helper()
	p, _ := m.View().Pod(pod)
	m.Apply(state.Reserve{Migration: id, Pod: pod, Source: p.Node, Target: target})
	return func(name string) {
		m.t.Helper()
		m.Apply(state.Activate{Migration: id, Node: target, Epoch: p.Epoch + 1})
		m.Apply(state.Complete{Migration: id, Node: target})
		node, _ := m.View().Node(target)
		k := *p.Kubernetes
		k.Name, k.Clusters = name, append(slices.Clone(k.Clusters), node.Kubernetes.Cluster)
		m.Apply(state.DescribePod{UID: p.UID, Epoch: p.Epoch + 1, Kubernetes: k})
	}
}

// Pod returns a running pod of the namespace shop, with the label app=web.
func Pod(name, node string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: name, UID: k8stypes.UID(name + "-on-" + node), CreationTimestamp: metav1.Now(), Labels: map[string]string{"app": "web"},
		},
		Spec:   corev1.PodSpec{NodeName: node},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIP: "10.244.1.5"},
	}
}
