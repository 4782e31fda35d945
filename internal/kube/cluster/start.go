package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

const (
	// pullTimeout bounds the start of a pod about which the kubelet reports nothing wrong, as during a slow image pull.
	pullTimeout = 10 * time.Minute
	// problemTimeout is how long the kubelet may retry after it has reported a problem.
	problemTimeout = 45 * time.Second
)

// awaitStart waits until the kubelet has started the clone's containers, or explains why it doesn't.
func (c *cluster) awaitStart(ctx context.Context, m kube.Move) error {
	var problem string
	var problemSince, eventsRead time.Time
	done, err := poll(ctx, pullTimeout, func() (bool, error) {
		pod, err := c.targetPod(ctx, m)
		if err != nil {
			return false, err
		}
		if !alive(pod) {
			return false, fmt.Errorf("the target's pod %s was deleted before it started", m.TargetName)
		}
		if err := startFailure(pod); err != nil {
			return false, err
		}
		if notRunning(pod) == "" {
			return true, compareImages(pod, m.Pod)
		}
		if time.Since(eventsRead) > 2*time.Second {
			eventsRead = time.Now()
			if problem = c.startProblem(ctx, pod); problem == "" {
				problemSince = eventsRead
			}
		}
		if problem != "" && problemSince.IsZero() {
			problemSince = time.Now()
		}
		if problem != "" && time.Since(problemSince) > problemTimeout {
			return false, fmt.Errorf("pod %s does not start on node %s: %s", pod.Name, c.self.Node, problem)
		}
		return false, nil
	})
	if err == nil && !done {
		return fmt.Errorf("pod %s did not start on node %s within %s: check that node's kubelet", m.TargetName, c.self.Node, pullTimeout)
	}
	return err
}

// startFailure returns why the pod will never have all its placeholders running, or nil.
func startFailure(pod *corev1.Pod) error {
	if err := imageFailure(pod); err != nil {
		return err
	}
	for _, status := range statuses(pod) {
		restored := slices.ContainsFunc(longRunning(pod), func(c *corev1.Container) bool { return c.Name == status.Name })
		for _, end := range []*corev1.ContainerStateTerminated{status.State.Terminated, status.LastTerminationState.Terminated} {
			if end != nil && (restored || end.ExitCode != 0) && pod.Status.Reason == "" {
				return fmt.Errorf("container %s did not start on node %s: %s (exit code %d) %s", status.Name, pod.Spec.NodeName, end.Reason, end.ExitCode, end.Message)
			}
		}
	}
	if finished(pod) {
		return fmt.Errorf("the kubelet of node %s rejected the pod: %s: %s", pod.Spec.NodeName, pod.Status.Reason, pod.Status.Message)
	}
	return nil
}

// startProblem returns what the kubelet is retrying for a pod, or "". Failed mounts and sandboxes show only in events.
func (c *cluster) startProblem(ctx context.Context, pod *corev1.Pod) string {
	for _, status := range statuses(pod) {
		if w := status.State.Waiting; w != nil && w.Message != "" {
			return fmt.Sprintf("container %s: %s: %s", status.Name, w.Reason, w.Message)
		}
	}
	var events corev1.EventList
	if err := c.api.List(ctx, &events, client.InNamespace(pod.Namespace), client.MatchingFields{"involvedObject.uid": string(pod.UID)}); err != nil {
		c.log.Warn("can't read the events of a pod", "pod", pod.Name, "error", err)
	}
	var last corev1.Event
	for _, event := range events.Items {
		if !event.LastTimestamp.Before(&last.LastTimestamp) {
			last = event
		}
	}
	if last.Type != corev1.EventTypeWarning {
		return ""
	}
	return last.Reason + ": " + last.Message
}
