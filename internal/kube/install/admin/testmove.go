package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/internal/kube/annotation"
	"github.com/drover-mesh/drover/internal/kube/install"
)

// maxClients is from how many nodes the moved pod is reached: its source, its target, and one that had no part in the move.
const maxClients = 3

func (in *Installation) checkNetwork(ctx context.Context, nodes []Node, found []Finding) doctor.Finding {
	f := doctor.Finding{Check: "moved address", Level: doctor.OK, Why: "a moved pod keeps its address, so the cluster's network must deliver it to another node"}
	if len(nodes) < 2 {
		f.Level, f.Found = doctor.Warn, "not tested: that needs two ready nodes"
		return f
	}
	if i := slices.IndexFunc(found, func(f Finding) bool { return f.Check == "CNI" && f.Level == doctor.Fail }); i >= 0 {
		f.Level, f.Found = doctor.Warn, "not tested: the CNI of "+found[i].Node+" has failed its check"
		return f
	}
	test := testMove{Installation: in, from: nodes[0].Name, to: nodes[1].Name, follows: true}
	for _, n := range nodes[:min(len(nodes), maxClients)] {
		test.clients, test.follows = append(test.clients, n.Name), test.follows && n.CNI != ""
	}
	in.Progress(fmt.Sprintf("moving a test pod from %s to %s", test.from, test.to))
	address, err := test.run(ctx)
	if err == nil && test.follows {
		err = in.recordTested(ctx, strings.Fields(nodes[0].CNI+" "+nodes[1].CNI))
	}
	if err != nil {
		f.Level, f.Found, f.Cure = doctor.Fail, err.Error(), "see the tested CNIs and the ports in docs/start/requirements.md"
		if failed, ok := errors.AsType[*install.UnfitError](err); ok {
			f.Found, f.Cure = failed.Reason, cmp.Or(failed.Fix, f.Cure)
		}
		return f
	}
	f.Found = fmt.Sprintf("%s moved from %s to %s, and answers pods on %d nodes", address, test.from, test.to, len(test.clients))
	return f
}

// recordTested lets pods move with those of the plugins that drover doesn't know.
func (in *Installation) recordTested(ctx context.Context, plugins []string) error {
	unknown, err := in.Settings.CNI.Judge(plugins)
	if err != nil || len(unknown) == 0 {
		return err
	}
	record := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: in.namespace, Name: install.TestedCNIMap}}
	_, err = controllerutil.CreateOrUpdate(ctx, in.client, record, func() error {
		tested := slices.Sorted(slices.Values(append(strings.Fields(record.Data[install.TestedCNIKey]), unknown...)))
		record.Labels = map[string]string{install.NameLabel: install.Name, install.ComponentLabel: install.TaskComponent}
		record.Data = map[string]string{install.TestedCNIKey: strings.Join(slices.Compact(tested), "\n")}
		return nil
	})
	if err != nil {
		return fmt.Errorf("recording that the CNI has passed the test: %w", err)
	}
	return nil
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

// testMove moves a server that has a client on each of some nodes. Afterwards another pod on each of them connects.
type testMove struct {
	*Installation
	from, to string
	clients  []string
	follows  bool // the nodes' image has [install.Follow]
}

func (t testMove) run(ctx context.Context) (address string, err error) {
	server, err := t.testPod(ctx, t.from, install.Serve)
	if err != nil {
		return "", err
	}
	server.Spec.RuntimeClassName = new(annotation.RuntimeClass)
	if err := t.client.Create(ctx, server); err != nil {
		return "", err
	}
	named := metav1.ObjectMeta{Namespace: server.Namespace, Name: server.Name}
	defer t.discard(ctx, &corev1.Pod{ObjectMeta: named})
	if err := t.awaitPod(ctx, server, corev1.PodRunning); err != nil {
		return "", fmt.Errorf("starting a pod of the RuntimeClass on %s: %w", t.from, err)
	}
	address = server.Status.PodIP

	var followers []*corev1.Pod
	for _, node := range t.clients {
		if !t.follows {
			break
		}
		pod, err := t.testPod(ctx, node, install.Follow, net.JoinHostPort(address, strconv.Itoa(install.FollowPort)))
		if err == nil {
			err = t.client.Create(ctx, pod)
		}
		if err != nil {
			return "", err
		}
		defer t.discard(ctx, pod)
		followers = append(followers, pod)
	}
	for _, pod := range followers {
		if err := t.awaitOutput(ctx, pod); err != nil {
			return "", fmt.Errorf("a pod on %s does not reach one on %s, even before a move: %w", pod.Spec.NodeName, t.from, err)
		}
	}
	move := &v1alpha1.Migration{ObjectMeta: named, Spec: v1alpha1.MigrationSpec{Pod: server.Name, Target: v1alpha1.Target{Node: t.to}}}
	if err := t.client.Create(ctx, move); err != nil {
		return "", err
	}
	defer t.discard(ctx, move)
	if err := t.awaitMove(ctx, move); err != nil {
		return "", err
	}
	if err := t.dial(ctx, address, server.Name); err != nil {
		return "", err
	}
	for _, pod := range followers {
		if err := t.checkFollower(ctx, pod, move.Status.Cost); err != nil {
			return "", fmt.Errorf("a pod on %s lost the test pod during its move from %s to %s: %w", pod.Spec.NodeName, t.from, t.to, err)
		}
	}
	return address, nil
}

// awaitOutput waits until a running pod has printed something.
func (t testMove) awaitOutput(ctx context.Context, pod *corev1.Pod) error {
	ctx, cancel := context.WithTimeout(ctx, podTimeout)
	defer cancel()
	return await(ctx, func(string) {}, func() (string, error) {
		if err := t.awaitPod(ctx, pod, corev1.PodRunning); err != nil {
			return "", err
		}
		if log, err := t.logOf(ctx, pod); err != nil || len(log) > 0 {
			return "", err
		}
		return "the first answer to pod " + pod.Name, nil
	})
}

func (t testMove) awaitMove(ctx context.Context, move *v1alpha1.Migration) error {
	err := await(ctx, func(string) {}, func() (string, error) {
		if err := t.client.Get(ctx, client.ObjectKeyFromObject(move), move); err != nil || move.Status.Phase.Finished() {
			return "", err
		}
		return "the move of the test pod, at step " + cmp.Or(move.Status.Step, "none"), nil
	})
	if err != nil || move.Status.Phase == v1alpha1.Succeeded {
		return err
	}
	why, fixes := move.Status.Message, []string{move.Status.Fix}
	for _, r := range move.Status.Refusals {
		why, fixes = why+"; "+strings.TrimPrefix(r.Subject+": ", ": ")+r.Reason, append(fixes, r.Fix)
	}
	return &install.UnfitError{
		Reason: fmt.Sprintf("the move from %s to %s has ended as %s: %s", t.from, t.to, move.Status.Phase, why),
		Fix:    strings.Join(slices.Compact(slices.DeleteFunc(fixes, func(fix string) bool { return fix == "" })), "; "),
	}
}

func (t testMove) dial(ctx context.Context, address, hostname string) error {
	errs := make([]error, len(t.clients))
	inParallel(len(t.clients), func(i int) {
		pod, err := t.testPod(ctx, t.clients[i], install.Dial, net.JoinHostPort(address, strconv.Itoa(install.ServePort)), hostname)
		if err == nil {
			_, err = t.runPod(ctx, pod)
		}
		if err != nil {
			errs[i] = fmt.Errorf("a pod on %s does not reach the pod that has moved from %s to %s: %w", t.clients[i], t.from, t.to, err)
		}
	})
	return errors.Join(errs...)
}

// checkFollower finds a CNI that delivers nothing from the start of a move: its client waits for all of the move, and not only
// for the pause. The limit lies halfway between the two, so it holds on slow nodes too.
func (t testMove) checkFollower(ctx context.Context, pod *corev1.Pod, cost *v1alpha1.Cost) error {
	if err := t.awaitPod(ctx, pod, corev1.PodSucceeded); err != nil {
		return err
	}
	log, err := t.logOf(ctx, pod)
	if err != nil {
		return err
	}
	_, printed, _ := strings.Cut(strings.TrimSpace(string(log)), "\n")
	waited, err := time.ParseDuration(printed)
	switch {
	case err != nil || cost == nil:
		return fmt.Errorf("its wait or the move's pause is unknown; it printed %.200q", log)
	case waited > (cost.Downtime.Duration+cost.Duration.Duration)/2:
		return fmt.Errorf("it got no answer for %v, although the pod paused for only %v", waited.Round(time.Millisecond), cost.Downtime.Duration)
	}
	return nil
}
