//go:build kubernetes

package kubernetes

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
)

// startAPIClient makes a pod of east keep reading a ConfigMap that only east has.
func (p *pod) startAPIClient() {
	p.e.apply(east, `
{apiVersion: v1, kind: ConfigMap, metadata: {name: home}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: read}, rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: read}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: read}
subjects: [{kind: ServiceAccount, name: default, namespace: $NAMESPACE}]
`)
	p.do("api?path=/api/v1/namespaces/" + p.e.ns + "/configmaps/home")
	p.requireAPIAnswers(1)
}

// requireAPIAnswers waits until the client has used the token of that many reads, and requires that no request has failed.
func (p *pod) requireAPIAnswers(reads int) {
	p.e.t.Helper()
	before := p.state().API.Answers
	p.e.eventually("the API server answers the pod", func() error {
		if r := p.state().API; r.Failures == 0 && (r.TokenReads < reads || r.Answers < before+2) {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	r := p.state().API
	require.Zero(p.e.t, r.Failures, r.Failure)
}

func TestAnAPIClientKeepsWorkingWithinItsCluster(t *testing.T) {
	e := newEnv(t)
	e.apply(east, `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {runtimeClassName: drover, containers: [{name: app, image: $IMAGE}]}
`)
	source := e.pod(east, "app=web")
	source.startAPIClient()
	p := source.migrate()
	p.requireAPIAnswers(p.state().API.TokenReads + 1)
	source.gone()
	p.requireAPIAnswers(0)
	e.kubectl(east, "delete", "deployment", "web")
}

func TestAnAPIClientWhosePodIsReplacedIsWarnedOf(t *testing.T) {
	p := newEnv(t).runPod("ams", "web")
	warnings := func() string {
		m, err := p.tryMigrate("--to-node", "nyc", "--dry-run")
		require.NoError(t, err)
		return fmt.Sprint(m.Status.Warnings)
	}
	require.NotContains(t, warnings(), "401")
	p.startAPIClient()
	require.Contains(t, warnings(), "new requests as service account default can fail with 401")
}

// The API server refuses a token that is bound to a Pod once that Pod is gone.
func TestAnAPIClientOutlivesItsFirstPodObject(t *testing.T) {
	source := newEnv(t).runPod("ams", "web")
	source.startAPIClient()
	p := source.migrate("--to-cluster", west)
	source.gone()
	p.requireAPIAnswers(0)
	p.requireAPIAnswers(p.state().API.TokenReads + 1)
}

func TestAnAPIClientStaysAClientOfItsHome(t *testing.T) {
	e := newEnv(t)
	p := e.runPod("ams", "web")
	p.startAPIClient()
	p = p.migrate("--to-cluster", west)
	p.requireAPIAnswers(p.state().API.TokenReads + 1)

	token := p.exec("cat /var/run/secrets/kubernetes.io/serviceaccount/token")
	accepted := func() bool {
		review := filepath.Join(t.TempDir(), "review.json")
		require.NoError(t, os.WriteFile(review, fmt.Appendf(nil, `{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": %q}}`, token), 0o600))
		return e.kubectl(east, "create", "--validate=false", "--filename", review, "--output=jsonpath={.status.authenticated}") == "true"
	}
	require.True(t, accepted())

	p = p.migrate("--to-cluster", east)
	p.requireAPIAnswers(p.state().API.TokenReads + 1)
	e.eventually("the token is revoked", func() error {
		for _, cluster := range e.clusters() {
			var secrets corev1.SecretList
			if e.get(cluster, "secrets", &secrets); len(secrets.Items) > 0 {
				return fmt.Errorf("%s has %s", cluster, secrets.Items[0].Name)
			}
		}
		if accepted() {
			return fmt.Errorf("east accepts it")
		}
		return nil
	})
	p.requireAPIAnswers(0)
}

// A token takes several requests to home's API server. Here two of them wait for an admission webhook that never answers.
func TestPodLeavesAClusterWhoseAPIServerIsSlow(t *testing.T) {
	const delay = 6 * time.Second
	e := newEnv(t)
	p := e.runPod("ams", "web")
	var silent net.Listener
	require.NoError(t, e.lab.InNetwork(lab.ClientSite, func() (err error) {
		silent, err = net.Listen("tcp4", e.address(lab.ClientSite)+":0")
		return err
	}))
	defer silent.Close()
	e.apply(east, fmt.Sprintf(`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: $NAMESPACE}
webhooks:
  - name: slow.example.com
    clientConfig: {url: "https://%v"}
    timeoutSeconds: %v
    failurePolicy: Ignore
    sideEffects: None
    admissionReviewVersions: [v1]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $NAMESPACE}}
    rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [secrets, serviceaccounts/token]}]
`, silent.Addr(), delay.Seconds()))
	defer e.kubectl(east, "delete", "validatingwebhookconfiguration", e.ns)
	e.eventually("the webhook delays requests", func() error {
		start := time.Now()
		if e.kubectl(east, "create", "token", "default"); time.Since(start) < delay {
			return fmt.Errorf("one took %v", time.Since(start))
		}
		return nil
	})
	require.Equal(t, p.state().Boot, p.migrate("--to-cluster", west).state().Boot)
}

func TestAgentsMayWriteOnlyTheirOwnSecrets(t *testing.T) {
	e := newEnv(t)
	create := func(name string) error {
		_, err := e.tryKubectl(east, "create", "secret", "generic", name, "--dry-run=server", "--as=system:serviceaccount:"+kubelab.Namespace+":drover")
		return err
	}
	require.NoError(t, create(kube.TokenSecretPrefix+"test"))
	require.ErrorContains(t, create("password"), "drover may write only its own Secrets")
}
