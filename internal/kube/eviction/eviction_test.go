package eviction

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	registrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/kubetest"
)

// fixture has the pod web on the cordoned node ams.
type fixture struct {
	t *testing.T
	webhook
	pod *corev1.Pod
}

func newFixture(t *testing.T, policy string) fixture {
	pod := kubetest.Pod("web", "ams")
	pod.Annotations = map[string]string{annotation.OnEviction: policy}
	ams := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "ams"}, Spec: corev1.NodeSpec{Unschedulable: true}}
	return fixture{t, webhook{kubetest.Client(t, pod, ams, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "nyc"}}), kubetest.NewMesh(t)}, pod}
}

func (f fixture) evict(body string) int {
	var req admission.Request
	req.Namespace, req.Name, req.Object.Raw = "shop", "web", []byte(body)
	response := f.Handle(f.t.Context(), req)
	require.Equal(f.t, response.Result.Code == http.StatusOK, response.Allowed)
	return int(response.Result.Code)
}

func (f fixture) migrations() []v1alpha1.Migration {
	var list v1alpha1.MigrationList
	require.NoError(f.t, f.client.List(f.t.Context(), &list))
	return list.Items
}

// finish ends the only Migration.
func (f fixture) finish(phase v1alpha1.Phase) *v1alpha1.Migration {
	require.Len(f.t, f.migrations(), 1)
	m := &f.migrations()[0]
	m.Status = v1alpha1.MigrationStatus{Phase: phase, PodUID: f.pod.UID, Source: v1alpha1.Place{Node: "ams"}, CompletionTime: new(metav1.Now())}
	require.NoError(f.t, f.client.Status().Update(f.t.Context(), m))
	return m
}

// replace creates the Pod object that a move would.
func (f fixture) replace(m *v1alpha1.Migration, node string) {
	pod := kubetest.Pod("web", node)
	pod.Annotations = map[string]string{annotation.OnEviction: f.pod.Annotations[annotation.OnEviction], annotation.Move: m.MoveID()}
	require.NoError(f.t, client.IgnoreNotFound(f.client.Delete(f.t.Context(), f.pod)))
	require.NoError(f.t, f.client.Create(f.t.Context(), pod))
}

func TestEvictionsThatStartNoMove(t *testing.T) {
	for _, c := range [][2]string{{"", `{}`}, {"migrate", `{"deleteOptions":{"dryRun":["All"]}}`}, {"migrate", `{"deleteOptions":{"preconditions":{"uid":"other"}}}`}} {
		f := newFixture(t, c[0])
		require.Equal(t, http.StatusOK, f.evict(c[1]), c)
		require.Empty(t, f.migrations(), c)
	}
}

func TestPoliciesAfterAFailure(t *testing.T) {
	for policy, want := range map[string]int{"migrate": http.StatusTooManyRequests, "migrate-or-evcit": http.StatusTooManyRequests, orEvict: http.StatusOK} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, policy)
			for range 2 {
				require.Equal(t, http.StatusTooManyRequests, f.evict(`{}`))
			}
			failed := f.finish(v1alpha1.Failed)
			require.Equal(t, want, f.evict(`{}`), policy)
			f.replace(failed, "ams")
			require.Equal(t, want, f.evict(`{}`), "%s, after a rollback that created the pod again", policy)
			require.Equal(t, failed.UID, f.migrations()[0].UID)

			<-time.After(evictWithin)
			require.Equal(t, http.StatusTooManyRequests, f.evict(`{}`))
			require.Empty(t, f.migrations()[0].Status.Phase, "a later drain tries again")
		})
	}
}

func TestDrainLeavesAStatefulSetPodAloneOnItsNewNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, orEvict)
		f.evict(`{}`)
		require.NoError(t, f.client.Delete(t.Context(), f.pod))
		require.Equal(t, http.StatusTooManyRequests, f.evict(`{}`), "between the two Pod objects")
		f.replace(&f.migrations()[0], "nyc")
		require.Equal(t, http.StatusTooManyRequests, f.evict(`{}`), "the placeholder")
		f.finish(v1alpha1.Succeeded)
		<-time.After(10 * time.Minute)
		require.Equal(t, http.StatusNotFound, f.evict(`{}`))
		require.Len(t, f.migrations(), 1)

		require.NoError(t, f.client.Update(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "nyc"}, Spec: corev1.NodeSpec{Unschedulable: true}}))
		require.Equal(t, http.StatusTooManyRequests, f.evict(`{}`), "a drain of the new node")
		require.Len(t, f.migrations(), 2)
	})
}

func TestRenewalKeepsTheOldCertificateTrusted(t *testing.T) {
	config := &registrationv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: objectName},
		Webhooks:   []registrationv1.ValidatingWebhook{{ClientConfig: registrationv1.WebhookClientConfig{Service: &registrationv1.ServiceReference{}}}},
	}
	c := kubetest.Client(t, config, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "system", Name: objectName}})
	at := func(now time.Time) *credentials {
		got, err := syncCredentials(t.Context(), c, "system", now)
		require.NoError(t, err)
		return got
	}
	now := time.Now()
	first := at(now)
	require.Equal(t, first, at(now.Add(lifetime/2)))
	now = now.Add(lifetime - renewBefore + time.Hour)
	second := at(now)
	require.NotEqual(t, first.certificate, second.certificate)

	require.NoError(t, c.Get(t.Context(), client.ObjectKeyFromObject(config), config))
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(config.Webhooks[0].ClientConfig.CABundle))
	for _, served := range []*credentials{first, second} {
		_, err := served.certificate.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "drover-eviction.system.svc", CurrentTime: now})
		require.NoError(t, err)
		require.Equal(t, served.path, *config.Webhooks[0].ClientConfig.Service.Path)
	}
}

func TestOnlyTheSecretPathIsServed(t *testing.T) {
	var current atomic.Pointer[credentials]
	current.Store(&credentials{path: "/secret"})
	handler := atSecretPath(&current, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for path, want := range map[string]int{"/secret": http.StatusOK, "/": http.StatusNotFound, "/secre": http.StatusNotFound} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodPost, path, nil))
		require.Equal(t, want, response.Code, path)
	}
}
