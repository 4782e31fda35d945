//go:build root

package shield

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/kube"
)

var testPod = netip.MustParseAddr("10.244.1.5")

func probedMove() kube.Move {
	get := func(port intstr.IntOrString, scheme corev1.URIScheme) *corev1.HTTPGetAction {
		return &corev1.HTTPGetAction{Port: port, Scheme: scheme}
	}
	return kube.Move{ID: "m-1", Addr: testPod, Pod: &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{
		Ports:          []corev1.ContainerPort{{Name: "web", ContainerPort: 80}},
		LivenessProbe:  &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: get(intstr.FromInt32(443), corev1.URISchemeHTTPS)}},
		ReadinessProbe: &corev1.Probe{ProbeHandler: corev1.ProbeHandler{GRPC: &corev1.GRPCAction{Port: 9000}}},
		StartupProbe:   &corev1.Probe{ProbeHandler: corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(7000)}}},
		Lifecycle:      &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{HTTPGet: get(intstr.FromString("web"), "")}},
	}}}}}
}

// request sends a request over a connection, and returns the body and the gRPC status of a successful answer.
func request(t *testing.T, conn net.Conn, scheme string, grpc bool) string {
	t.Helper()
	defer conn.Close()
	transport := &http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // as the kubelet has it
	}
	r, err := http.NewRequest(http.MethodGet, scheme+"://pod/", nil)
	require.NoError(t, err)
	if grpc {
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetUnencryptedHTTP2(true)
		r.Header.Set("Content-Type", "application/grpc")
	}
	answer, err := transport.RoundTrip(r)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, answer.StatusCode)
	body, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	return string(body) + answer.Trailer.Get("Grpc-Status")
}

func TestOnlyTheKubeletGetsTheShieldsAnswers(t *testing.T) {
	home, kubelet := cgroupOf("/proc/self"), fmt.Sprint("/drover-test-kubelet-", os.Getpid())
	require.NoError(t, os.Mkdir(cgroupDir(kubelet), 0o755))
	t.Cleanup(func() { require.NoError(t, os.Remove(cgroupDir(kubelet))) })
	enter := func(path string) { require.NoError(t, os.WriteFile(cgroupDir(path)+"/cgroup.procs", []byte("0"), 0)) }
	dialFrom := func(path string, port int) (net.Conn, error) { // a socket keeps the cgroup in which it was made
		enter(path)
		defer enter(home)
		return net.Dial("tcp", fmt.Sprint(testPod, ":", port))
	}
	get := func(path, scheme string, port int) string {
		t.Helper()
		conn, err := dialFrom(path, port)
		require.NoError(t, err)
		return request(t, conn, scheme, port == 9000)
	}
	agenttest.OnBareHost(t, func() {
		agenttest.Run(t, "sh", "-ec", "ip link set lo up; ip address add "+testPod.String()+" dev lo")
		pod, err := net.Listen("tcp", ":80")
		require.NoError(t, err)
		defer pod.Close()
		go http.Serve(pod, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "pod") }))
		m, file := probedMove(), filepath.Join(t.TempDir(), "shield.json")
		open := func() *Shield {
			s, err := OpenShield(file, func() (string, error) { return kubelet, nil })
			require.NoError(t, err)
			t.Cleanup(func() { s.stopAnswering() })
			return s
		}
		s := open()
		require.NoError(t, s.Begin(t.Context(), m, migrate.AsSource))
		require.Empty(t, get(kubelet, "http", 80))
		require.Empty(t, get(kubelet, "https", 443))
		require.Empty(t, get(kubelet, "http", 7000))
		require.Equal(t, "\x00\x00\x00\x00\x02\x08\x010", get(kubelet, "http", 9000), "SERVING, and the status OK")
		require.Equal(t, "pod", get(home, "http", 80))
		direct, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", s.responder.plain))
		require.NoError(t, err)
		defer direct.Close()
		_, err = direct.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)

		require.NoError(t, s.stopAnswering())
		_, err = dialFrom(kubelet, 80)
		require.ErrorContains(t, err, "refused", "without an agent the pod is still not reached")
		s = open()
		for name, disturb := range map[string]func(){
			"the agent restarts":   func() {},
			"the firewall reloads": func() { agenttest.Run(t, "nft", "flush ruleset") },
			"the kubelet restarts": func() {
				require.NoError(t, errors.Join(os.Remove(cgroupDir(kubelet)), os.Mkdir(cgroupDir(kubelet), 0o755)))
			},
		} {
			disturb()
			require.NoError(t, s.repair())
			require.Empty(t, get(kubelet, "http", 80), name)
		}

		require.NoError(t, s.Finish(t.Context(), m, migrate.AsSource, true))
		require.NoError(t, open().repair())
		require.False(t, hasRules())
		require.Equal(t, "pod", get(kubelet, "http", 80))

		s.kubelet = KubeletCgroup
		found, err := s.Check(t.Context(), m, migrate.AsSource)
		require.NoError(t, err)
		require.Len(t, found.Refusals, 1)
		require.Contains(t, found.Refusals[0].Reason, "no kubelet is running")
	})
}
