package policy

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/test/fixture"
)

func denyingScope() kube.PolicyScope {
	meta := metav1.ObjectMeta{Namespace: "shop", Name: "deny"}
	return kube.PolicyScope{
		Policies:   []networkingv1.NetworkPolicy{{ObjectMeta: meta}},
		Moved:      map[string]corev1.Pod{"uid": {ObjectMeta: meta, Status: corev1.PodStatus{PodIP: "10.244.1.5"}}},
		Others:     []corev1.Pod{{ObjectMeta: meta, Status: corev1.PodStatus{PodIP: "10.244.1.6"}}},
		Namespaces: map[string]map[string]string{"shop": {"env": "dev"}},
	}
}

func TestFormatOfSavedScope(t *testing.T) {
	fixture.Format(t, "policy-scope", func(dir string) error { return saveScope(dir+"/policies.json", denyingScope()) }, func(t *testing.T, dir string) {
		s, err := loadScope(dir + "/policies.json")
		require.NoError(t, err)
		require.Equal(t, denyingScope(), s)
	})
}
