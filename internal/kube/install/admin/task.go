package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube/install"
)

const (
	// maxParallel is on how many nodes a task runs at once.
	maxParallel = 16
	maxLog      = 4 << 20 // bytes
	// podTimeout limits the life of a pod that an operation creates.
	podTimeout    = 5 * time.Minute
	deleteTimeout = 10 * time.Second
)

// taskPod returns a pod like the DaemonSet's that runs a command of drover-node once.
func (in *Installation) taskPod(ctx context.Context, node string, args ...string) (*corev1.Pod, error) {
	var set appsv1.DaemonSet
	if err := in.client.Get(ctx, in.key(install.Name), &set); err != nil {
		return nil, err
	}
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: in.namespace, GenerateName: "drover-" + args[0] + "-",
			Labels: map[string]string{install.NameLabel: install.Name, install.ComponentLabel: install.TaskComponent},
		},
		Spec: set.Spec.Template.Spec,
	}
	spec := &pod.Spec
	spec.NodeName, spec.NodeSelector, spec.Affinity, spec.RestartPolicy = node, nil, nil, corev1.RestartPolicyNever
	spec.ActiveDeadlineSeconds = new(int64(podTimeout / time.Second))
	c := &spec.Containers[0]
	// Without requests, the kubelet admits the pod on a full node and preempts no other.
	c.Command, c.ReadinessProbe, c.Resources = append([]string{"drover-node"}, args...), nil, corev1.ResourceRequirements{}
	return pod, nil
}

// runTask runs a task on a node, and decodes its result.
func runTask[Result install.Survey | install.Notes | report](ctx context.Context, in *Installation, node string, args ...string) (result Result, err error) {
	pod, err := in.taskPod(ctx, node, args...)
	if err != nil {
		return result, err
	}
	log, err := in.runPod(ctx, pod)
	if err != nil {
		return result, err
	}
	for _, line := range slices.Backward(bytes.Split(log, []byte("\n"))) { // the task's log messages are there too
		if bytes.HasPrefix(line, []byte("{")) {
			err := json.Unmarshal(line, &result)
			return result, err
		}
	}
	return result, fmt.Errorf("pod %s has printed no result", pod.Name)
}

// runPod creates a pod, waits for its end, deletes it, and returns its log.
func (in *Installation) runPod(ctx context.Context, pod *corev1.Pod) ([]byte, error) {
	if err := in.client.Create(ctx, pod); err != nil {
		return nil, err
	}
	defer in.discard(ctx, pod)
	if err := in.awaitPod(ctx, pod, corev1.PodSucceeded); err != nil {
		return nil, err
	}
	return in.logOf(ctx, pod)
}

func (in *Installation) logOf(ctx context.Context, pod *corev1.Pod) ([]byte, error) {
	return in.core.Pods(pod.Namespace).GetLogs(pod.Name, &corev1.PodLogOptions{LimitBytes: new(int64(maxLog))}).DoRaw(ctx)
}

// awaitPod waits until a pod is in a phase, and updates pod.
func (in *Installation) awaitPod(ctx context.Context, pod *corev1.Pod, phase corev1.PodPhase) error {
	ctx, cancel := context.WithTimeout(ctx, podTimeout)
	defer cancel()
	return await(ctx, func(string) {}, func() (string, error) {
		if err := in.client.Get(ctx, client.ObjectKeyFromObject(pod), pod); err != nil || pod.Status.Phase == phase {
			return "", err
		}
		problem := strings.TrimSpace(install.NotRunning(pod) + " " + pod.Status.Message)
		if pod.Status.Phase == corev1.PodFailed {
			return "", errors.New(strings.TrimPrefix(problem, "its pod has ended: "))
		}
		if problem = strings.TrimSuffix(problem, ":"); problem != "" {
			problem = " (" + problem + ")"
		}
		return fmt.Sprintf("pod %s on node %s%s", pod.Name, pod.Spec.NodeName, problem), nil
	})
}

// discard deletes an object that an operation has created, even if the operation was interrupted.
func (in *Installation) discard(ctx context.Context, object client.Object) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
	defer cancel()
	if err := in.client.Delete(ctx, object); client.IgnoreNotFound(err) != nil {
		in.Progress(fmt.Sprintf("could not delete %s/%s: %v", object.GetNamespace(), object.GetName(), err))
	}
}

// inParallel calls f for 0 to n-1.
func inParallel(n int, f func(i int)) {
	var calls sync.WaitGroup
	slots := make(chan struct{}, maxParallel)
	for i := range n {
		slots <- struct{}{}
		calls.Go(func() { f(i); <-slots })
	}
	calls.Wait()
}
