//go:build kubernetes

package kubernetes

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/test/kubelab"
)

const migrationResource = "drover.dev/v1alpha1:migrations"

func migrationManifest(name, spec string) string {
	return fmt.Sprintf("{apiVersion: drover.dev/v1alpha1, kind: Migration, metadata: {name: %s}, spec: {%s}}", name, spec)
}

// requirePluginError requires that kubectl drover has failed with that exit code and text.
func requirePluginError(t *testing.T, err error, code int, text string) {
	t.Helper()
	require.ErrorContains(t, err, text)
	exit, ok := errors.AsType[*exec.ExitError](err)
	require.True(t, ok, err)
	require.Equal(t, code, exit.ExitCode(), err)
}

func TestMigrationValidation(t *testing.T) {
	e := newEnv(t)
	invalid := map[string]string{
		"exactly one of pod and selector":      "pod: a, selector: {matchLabels: {a: b}}",
		"would move every pod":                 "selector: {matchLabels: {}}",
		"In and NotIn need values":             "selector: {matchExpressions: [{key: a, operator: In}]}",
		"podUID needs pod":                     "podUID: u, selector: {matchLabels: {a: b}}",
		"at most one of node and nodeSelector": "pod: a, target: {node: b, nodeSelector: {c: d}}",
		"spec.pod in body should match":        "pod: ../other/a",
		`Unsupported value: "warp"`:            "pod: a, mode: warp",
		"must be a duration":                   "pod: a, downtimeBudget: soon",
		"from 1ms to 1h":                       "pod: a, downtimeBudget: 2h",
	}
	var manifests []string
	for _, spec := range invalid {
		manifests = append(manifests, migrationManifest(fmt.Sprint("invalid-", len(manifests)), spec))
	}
	err := e.tryApply(east, strings.Join(manifests, "\n---\n"))
	for want := range invalid {
		require.ErrorContains(t, err, want)
	}
	require.Empty(t, e.kubectl(east, "get", "migrations", "--output=name"))

	e.apply(east, migrationManifest("valid", "pod: none, downtimeBudget: 0.1s"))
	require.ErrorContains(t, e.tryApply(east, migrationManifest("valid", "pod: other")), "spec is immutable")
	require.Equal(t, v1alpha1.ReasonNotFound, e.finished(east, "valid").Status.Reason)
	_, err = e.tryKubectl(east, "drover", "status", "valid", "--watch")
	requirePluginError(t, err, 3, "there is no pod none in namespace "+e.ns)
	_, err = e.tryKubectl(east, "drover", "migrate", "web", "--mode", "warp")
	requirePluginError(t, err, 2, "spec.mode")
}

// A user who may edit one namespace checks a move, makes it, and sees it. That user gains nothing elsewhere.
func TestMigrationAsAUserOfOneNamespace(t *testing.T) {
	e := newEnv(t)
	p := e.runPod("ams", "web")
	boot, client := p.state().Boot, e.connect("ams", p.counter())
	e.kubectl(east, "create", "rolebinding", "developer", "--clusterrole=edit", "--user=developer")
	plugin := func(args ...string) (string, error) {
		return e.tryKubectl(east, slices.Concat([]string{"drover"}, args, []string{"--as=developer"})...)
	}
	_, err := plugin("migrate", "web", "--namespace=kube-system")
	requirePluginError(t, err, 6, "ask for a role")
	_, err = plugin("status", "--all-namespaces")
	requirePluginError(t, err, 6, "forbidden")
	e.kubectl(west, "annotate", "namespace", e.ns, annotation.AcceptFrom+"-")
	_, err = plugin("migrate", "web", "--to-cluster=west")
	requirePluginError(t, err, 6, annotation.AcceptFrom)
	e.kubectl(west, "annotate", "namespace", e.ns, annotation.AcceptFrom+"=east")

	out, err := plugin("migrate", "web", "--to-cluster=west", "--dry-run")
	require.NoError(t, err)
	require.Contains(t, out, "web can move to west/fra. Nothing was changed.")
	require.Contains(t, out, "with a downtime of")
	require.Equal(t, p.ResourceVersion, e.pod(east, "web").ResourceVersion)
	e.pods(west, "app=web", 0)
	require.NotContains(t, e.on("ams", kubelab.NodeCLI, "get", "pods"), e.ns)

	out, err = plugin("migrate", "web", "--to-cluster=west")
	require.NoError(t, err)
	t.Log(out)
	require.Regexp(t, `(?s)^web: east/ams -> west/fra \(pre-copy\)\n  preflight .*\n  freeze .*\nweb runs on west/fra\. Downtime \d`, out)
	require.Equal(t, boot, e.pod(west, "web").state().Boot)
	e.unbroken(client)

	require.Regexp(t, `(?s)^NAME +POD +FROM +TO +CLUSTER +PHASE +STEP +DOWNTIME +AGE\n.* web +ams +fra +west +Succeeded +[0-9.]+m?s `,
		e.kubectl(east, "get", "migrations", "--as=developer"))
	out, err = plugin("status")
	require.NoError(t, err)
	require.Regexp(t, `(?s)Refused.*Feasible, dry run.*web +east/ams +west/fra +Succeeded`, out)
	e.eventually("the Migrations have events", func() error {
		var events corev1.EventList
		e.get(east, "events?fieldSelector=involvedObject.kind=Migration", &events)
		for _, want := range []string{"Warning CannotMove", "Normal CanMove", "Normal Started", "Normal Moved"} {
			if !slices.ContainsFunc(events.Items, func(event corev1.Event) bool { return event.Type+" "+event.Reason == want }) {
				return fmt.Errorf("there is no event %s", want)
			}
		}
		return nil
	})
}

func TestMigrationWithASelector(t *testing.T) {
	e := newEnv(t)
	first, second, bystander := e.runPod("ams", "first"), e.runPod("nyc", "second"), e.runPod("ams", "bystander")
	clients := e.connect("ams", first.counter())
	out := e.kubectl(east, "drover", "migrate", "--selector=app in (first,second)", "--to-cluster=west")
	require.Contains(t, out, "2 of 2 pods have moved")
	for _, p := range []*pod{first, second} {
		require.Contains(t, out, p.Name+": Succeeded: "+p.Name+" runs on west/fra")
		require.Equal(t, p.Status.PodIP, e.pod(west, p.Name).Status.PodIP)
	}
	e.unbroken(clients)
	require.Equal(t, bystander.UID, e.pod(east, "bystander").UID)
}

func TestMigrationIsCancelledByDeletions(t *testing.T) {
	e := newExclusiveEnv(t)
	p := e.runPod("ams", "web")
	client := e.connect("ams", p.counter())
	hold := func() (string, breakpoint) {
		point := e.breakAt("ams", "source.precopy")
		name := p.startMigration("--to-cluster=west")
		point.await()
		return name, point
	}

	name, point := hold()
	_, err := p.tryMigrate("--to-node=nyc")
	requirePluginError(t, err, 6, "Migration "+name+" is moving the pod already")
	require.Contains(t, e.kubectl(east, "drover", "cancel", name), "cancelled at step precopy")
	point.release()
	e.eventually("the Migration is gone", func() error {
		if err := e.tryGet(east, migrationResource+"/"+name, new(struct{})); !errors.Is(err, kubelab.ErrNotFound) {
			return errors.Join(err, errors.New("it is still there"))
		}
		return nil
	})
	require.Equal(t, p.UID, e.pod(east, "web").UID)
	e.pods(west, "app=web", 0)
	e.unbroken(client)

	name, point = hold()
	e.kubectl(east, "delete", "pod", "web", "--wait=false")
	require.Equal(t, v1alpha1.ReasonPodDeleted, e.finished(east, name).Status.Reason)
	point.release()
	p.gone()
	e.pods(west, "app=web", 0)
}

func TestServiceOfTheOldClusterFollowsThePod(t *testing.T) {
	e := newEnv(t)
	const service = "{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: counter}]}}"
	e.apply(east, fmt.Sprintf(service, "web")+`
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  runtimeClassName: drover
  nodeName: ams
  containers:
    - name: app
      image: $IMAGE
      ports: [{name: counter, containerPort: 7000}]
      readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
{apiVersion: v1, kind: Pod, metadata: {name: client}, spec: {nodeName: nyc, containers: [{name: app, image: $IMAGE}]}}
`)
	awaitSlices := func(cluster string, ready ...bool) {
		t.Helper()
		e.eventually(fmt.Sprintf("drover's endpoints in %s are %v", cluster, ready), func() error {
			var list discoveryv1.EndpointSliceList
			e.get(cluster, "discovery.k8s.io/v1:endpointslices?labelSelector="+discoveryv1.LabelManagedBy+"=drover.dev", &list)
			var have []bool
			for _, slice := range list.Items {
				have = append(have, *slice.Endpoints[0].Conditions.Ready)
			}
			if !slices.Equal(have, ready) {
				return fmt.Errorf("they are %v", have)
			}
			return nil
		})
	}
	e.apply(west, fmt.Sprintf(service, "web"))
	source, client := e.pod(east, "web"), e.pod(east, "client")
	p := source.migrate("--to-cluster=west")
	source.gone()
	e.apply(east, fmt.Sprintf(service, "later"))
	e.unbroken(client.dial("web:80"), client.dial("later:80"))

	p.do("ready?value=false")
	awaitSlices(east, false, false)
	p.do("ready?value=true")
	awaitSlices(east, true, true)

	p = p.migrate("--to-cluster=east")
	awaitSlices(east)
	awaitSlices(west, true)
	e.kubectl(east, "delete", "pod", p.Name, "--grace-period=1", "--wait=false")
	awaitSlices(west)
}
