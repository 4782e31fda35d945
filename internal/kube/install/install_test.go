package install

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func chartValues(t testing.TB) string {
	values, err := os.ReadFile("../../../configs/kubernetes/chart/values.yaml")
	require.NoError(t, err)
	return string(values)
}

func TestChartValuesAreSettings(t *testing.T) {
	_, err := ParseSettings([]byte(chartValues(t)))
	require.ErrorContains(t, err, "set cluster.name")
	s, err := ParseSettings([]byte(strings.Replace(chartValues(t), `name: ""`, "name: east", 1)))
	require.NoError(t, err)
	require.Equal(t, "east", s.Cluster.Name)
	require.NotZero(t, s.Cluster.WebhookPort)
	require.NotZero(t, s.Mesh.GossipPort)
	require.True(t, s.Mesh.PodCIDR.IsValid())
}

func FuzzParseSettings(f *testing.F) {
	f.Add("cluster: {name: east, podCIDRs: [10.244.0.0/16]}\nagent: {log: {level: debug}}")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := ParseSettings([]byte(text)); err == nil {
			require.NotEmpty(t, s.Cluster.Name)
		}
	})
}

func FuzzReadInvitation(f *testing.F) {
	f.Add("token\n", "192.0.2.1:7400, none,192.0.2.2:7400", "true")
	f.Fuzz(func(t *testing.T, token, addresses, leaving string) {
		secret := &corev1.Secret{Data: map[string][]byte{"token": []byte(token), "addresses": []byte(addresses), "leaving": []byte(leaving)}}
		read := ReadInvitation(secret)
		require.LessOrEqual(t, len(read.Addresses), maxAddresses)
		read.Write(secret)
		require.Equal(t, read, ReadInvitation(secret))
	})
}

func TestStatusOfAnEndedPodIsItsMessage(t *testing.T) {
	var pod corev1.Pod
	pod.Annotations = map[string]string{StatusAnnotation: `{"meshNode": "east-a"}`}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
	require.Equal(t, Status{MeshNode: "east-a"}, StatusOf(&pod))
	pod.Status.ContainerStatuses[0] = corev1.ContainerStatus{
		State:                corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Message: "back-off"}},
		LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: "no runc"}},
	}
	require.Equal(t, "its pod has ended: no runc", StatusOf(&pod).Problem)
}
