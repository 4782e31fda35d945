package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/install"
)

type report = doctor.Report

// Finding is the result of one check. Node is "" for a check of the whole cluster.
type Finding struct {
	Node string `json:"node"`
	doctor.Finding
}

// Doctor checks each node, and then moves a pod to test the cluster's network. If only is not empty, it checks only those nodes.
func (in *Installation) Doctor(ctx context.Context, only []string) ([]Finding, error) {
	nodes, complete, err := in.nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range only {
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name }) {
			return nil, api.Errorf(api.NotFound, "checking node "+name, "it has no pod of drover's DaemonSet")
		}
	}
	nodes = slices.DeleteFunc(nodes, func(n Node) bool { return len(only) > 0 && !slices.Contains(only, n.Name) })
	in.Progress("checking the nodes")
	byNode := make([][]Finding, len(nodes))
	inParallel(len(nodes), func(i int) { byNode[i] = in.checkNode(ctx, nodes[i]) })
	findings := slices.Concat(byNode...)
	if !complete {
		findings = append(findings, Finding{Finding: doctor.Finding{
			Check: "DaemonSet", Level: doctor.Fail, Found: "some of its pods are missing", Why: "it runs the agent on each node",
			Cure: "kubectl --namespace " + in.namespace + " describe daemonset drover",
		}})
	}
	var ready []string
	for _, n := range nodes {
		if n.Problem == "" {
			ready = append(ready, n.Name)
		}
	}
	return append(findings, Finding{Finding: in.checkNetwork(ctx, ready)}), ctx.Err()
}

func (in *Installation) checkNode(ctx context.Context, n Node) []Finding {
	agent := doctor.Finding{Check: "agent", Level: doctor.OK, Found: "in the mesh as " + n.MeshNode, Why: "it moves pods to and from the node"}
	if n.Problem != "" {
		agent.Level, agent.Found = doctor.Fail, n.Problem
	}
	findings := []Finding{{n.Name, agent}}
	if !n.running { // a task would not run either
		return findings
	}
	r, err := runTask[report](ctx, in, n.Name, install.TaskCheck)
	if err != nil {
		r.Findings = []doctor.Finding{{Check: "host", Level: doctor.Fail, Found: err.Error(), Why: "a pod on the node runs the other checks"}}
	}
	for _, f := range r.Findings {
		findings = append(findings, Finding{n.Name, f})
	}
	return findings
}

// maxClients is from how many nodes the moved pod is reached: its source, its target, and one that had no part in the move.
const maxClients = 3

func (in *Installation) checkNetwork(ctx context.Context, nodes []string) doctor.Finding {
	f := doctor.Finding{Check: "moved address", Level: doctor.OK, Why: "a moved pod keeps its address, so the cluster's network must deliver it to another node"}
	if len(nodes) < 2 {
		f.Level, f.Found = doctor.Warn, "not tested: that needs two ready nodes"
		return f
	}
	clients := nodes[:min(len(nodes), maxClients)]
	in.Progress(fmt.Sprintf("moving a test pod from %s to %s", nodes[0], nodes[1]))
	address, err := in.moveTestPod(ctx, nodes[0], nodes[1], clients)
	if err != nil {
		f.Level, f.Found, f.Cure = doctor.Fail, err.Error(), "see the tested CNIs and the ports in docs/start/requirements.md"
		return f
	}
	f.Found = fmt.Sprintf("%s moved from %s to %s, and answers pods on %d nodes", address, nodes[0], nodes[1], len(clients))
	return f
}

// testPod returns an ordinary, unprivileged pod of drover's image.
func (in *Installation) testPod(ctx context.Context, node string, args ...string) (*corev1.Pod, error) {
	pod, err := in.taskPod(ctx, node, args...)
	if err != nil {
		return nil, err
	}
	c := pod.Spec.Containers[0]
	pod.Spec = corev1.PodSpec{
		NodeName: node, RestartPolicy: corev1.RestartPolicyNever, AutomountServiceAccountToken: new(false),
		Tolerations: pod.Spec.Tolerations, ImagePullSecrets: pod.Spec.ImagePullSecrets,
		Containers: []corev1.Container{{
			Name: args[0], Image: c.Image, ImagePullPolicy: c.ImagePullPolicy, Command: c.Command,
			TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
		}},
	}
	return pod, nil
}

// moveTestPod moves a server, and then connects to it from a pod on each of the clients.
func (in *Installation) moveTestPod(ctx context.Context, from, to string, clients []string) (address string, err error) {
	server, err := in.testPod(ctx, from, install.Serve)
	if err != nil {
		return "", err
	}
	server.Spec.RuntimeClassName = new(annotation.RuntimeClass)
	if err := in.client.Create(ctx, server); err != nil {
		return "", err
	}
	named := metav1.ObjectMeta{Namespace: server.Namespace, Name: server.Name}
	defer in.discard(ctx, &corev1.Pod{ObjectMeta: named})
	if err := in.awaitPod(ctx, server, corev1.PodRunning); err != nil {
		return "", fmt.Errorf("starting a pod of the RuntimeClass on %s: %w", from, err)
	}
	address = server.Status.PodIP

	move := &v1alpha1.Migration{ObjectMeta: named, Spec: v1alpha1.MigrationSpec{Pod: server.Name, Target: v1alpha1.Target{Node: to}}}
	if err := in.client.Create(ctx, move); err != nil {
		return "", err
	}
	defer in.discard(ctx, move)
	err = await(ctx, func(string) {}, func() (string, error) {
		if err := in.client.Get(ctx, client.ObjectKeyFromObject(move), move); err != nil || move.Status.Phase.Finished() {
			return "", err
		}
		return "the move of the test pod, at step " + cmp.Or(move.Status.Step, "none"), nil
	})
	if err != nil {
		return "", err
	}
	if move.Status.Phase != v1alpha1.Succeeded {
		return "", fmt.Errorf("the move from %s to %s has ended as %s: %s", from, to, move.Status.Phase, move.Status.Message)
	}

	errs := make([]error, len(clients))
	inParallel(len(clients), func(i int) {
		pod, err := in.testPod(ctx, clients[i], install.Dial, net.JoinHostPort(address, strconv.Itoa(install.ServePort)), server.Name)
		if err == nil {
			_, err = in.runPod(ctx, pod)
		}
		if err != nil {
			errs[i] = fmt.Errorf("a pod on %s does not reach the pod that has moved from %s to %s: %w", clients[i], from, to, err)
		}
	})
	return address, errors.Join(errs...)
}
