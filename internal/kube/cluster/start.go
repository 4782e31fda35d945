package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/install"
)

const (
	// pullTimeout bounds the start of a pod in all, which only a slow image pull can reach.
	pullTimeout = 10 * time.Minute
	// startTimeout is how long the kubelet may take, or retry, when it is not pulling an image.
	startTimeout = 90 * time.Second
)

// awaitStart waits until the kubelet has started the clone's containers, or explains why it doesn't.
func (c *cluster) awaitStart(ctx context.Context, m kube.Move) error {
	var waitsFor string
	var event corev1.Event
	pulled, eventRead := time.Now(), time.Now()
	_, err := poll(ctx, pullTimeout, func() (bool, error) {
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
		if waitsFor = notRunning(pod); waitsFor == "" {
			return true, errors.Join(compareAddress(pod, m), compareImages(pod, m.Pod))
		}
		if time.Since(eventRead) > 5*time.Second {
			if event, eventRead = c.lastEvent(ctx, m.ID, pod), time.Now(); event.Reason == "Pulling" {
				pulled = eventRead
			}
		}
		return time.Since(pulled) > startTimeout, nil
	})
	if err != nil || waitsFor == "" {
		return err
	}
	why := "the kubelet has reported nothing"
	if event.Reason != "" {
		why = "the last event is " + event.Reason + ": " + event.Message
	}
	return fmt.Errorf("container %s of pod %s did not start in time on node %s: %s", waitsFor, m.TargetName, c.self.Node, why)
}

// compareAddress finds a Pod that was set up without drover's CNI plugin. Its Services and probes would use the wrong address.
func compareAddress(pod *corev1.Pod, m kube.Move) error {
	if pod.Status.PodIP == m.Addr.String() {
		return nil
	}
	return fmt.Errorf("the new Pod on node %s has the address %q instead of %s, because drover-cni was not last in the CNI's configuration; %s",
		m.Target.Node, pod.Status.PodIP, m.Addr, install.KeepEntry)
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

// lastEvent returns the pod's last event, and prefers a warning within a second. Failed mounts and sandboxes show nowhere else.
func (c *cluster) lastEvent(ctx context.Context, move string, pod *corev1.Pod) (last corev1.Event) {
	var events corev1.EventList
	if err := c.api.List(ctx, &events, client.InNamespace(pod.Namespace), client.MatchingFields{"involvedObject.uid": string(pod.UID)}); err != nil {
		c.log.Warn("can't read the events of a pod", "move", move, "pod", pod.Name, "error", err)
	}
	for _, event := range events.Items {
		if last.LastTimestamp.Before(&event.LastTimestamp) || last.LastTimestamp.Equal(&event.LastTimestamp) && last.Type != corev1.EventTypeWarning {
			last = event
		}
	}
	return last
}
