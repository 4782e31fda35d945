package cluster

import (
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// checkMovable finds what keeps a pod from moving to any node.
func checkMovable(pod *corev1.Pod) (f kube.Findings) {
	spec := &pod.Spec
	checkController(pod, &f)
	if spec.RuntimeClassName == nil || *spec.RuntimeClassName != annotation.RuntimeClass {
		f.Refuse("the pod does not use the RuntimeClass "+annotation.RuntimeClass, "set runtimeClassName: "+annotation.RuntimeClass+" and create the pod again")
	}
	if pod.DeletionTimestamp != nil {
		f.Refuse("the pod is being deleted", "move its replacement")
	} else if pod.Status.Phase != corev1.PodRunning {
		f.Refuse(fmt.Sprintf("the pod is %s, not Running", pod.Status.Phase), "move it while it runs")
	} else if name := notRunning(pod); name != "" {
		f.Refuse(fmt.Sprintf("container %s is not running", name), "move the pod while all its containers run")
	}
	if len(pod.Status.PodIPs) > 1 {
		f.Refuse("the pod is dual-stack, and only an IPv4 address can move", "run it in a cluster whose pods have only IPv4 addresses")
	}
	if spec.HostNetwork || spec.HostPID || spec.HostIPC {
		f.Refuse("the pod shares a namespace with its node", "remove hostNetwork, hostPID and hostIPC")
	}
	if len(spec.ResourceClaims) > 0 {
		f.Refuse("the pod has resourceClaims, and devices can't move", "remove resourceClaims")
	}
	if pod.Annotations["k8s.v1.cni.cncf.io/networks"] != "" {
		f.Refuse("the pod has additional network interfaces, which can't move", "remove the annotation k8s.v1.cni.cncf.io/networks and create the pod again")
	}
	for _, status := range pod.Status.EphemeralContainerStatuses {
		if status.State.Terminated == nil {
			f.Refuse(fmt.Sprintf("the ephemeral container %s has not ended", status.Name), "end the kubectl debug session")
		}
	}
	for _, container := range longRunning(pod) {
		checkContainer(container, &f)
	}
	return f
}

func checkController(pod *corev1.Pod, f *kube.Findings) {
	switch owner := metav1.GetControllerOf(pod); {
	case pod.Annotations[corev1.MirrorPodAnnotationKey] != "":
		f.Refuse("it is a static pod, which belongs to its node", "run it as a Deployment or a StatefulSet")
	case owner == nil || supported(owner):
	case owner.Kind == kindNode:
		f.Refuse("the pod is part of a move that has not finished", "wait for that move: kubectl drover status")
	case owner.Kind == "DaemonSet":
		f.Refuse(fmt.Sprintf("the pod belongs to the DaemonSet %s, which runs one on each node", owner.Name), "leave it on its node")
	default:
		f.Refuse(fmt.Sprintf("the pod is controlled by the %s %s (%s), which would replace it", owner.Kind, owner.Name, owner.APIVersion),
			"move bare pods, and those of Deployments, ReplicaSets, StatefulSets and Jobs")
	}
}

func supported(owner *metav1.OwnerReference) bool {
	return owner.APIVersion == "apps/v1" && (owner.Kind == kindReplicaSet || owner.Kind == kindStatefulSet) ||
		owner.APIVersion == "batch/v1" && owner.Kind == kindJob
}

func checkContainer(container *corev1.Container, f *kube.Findings) {
	for _, port := range container.Ports {
		if port.HostPort != 0 {
			f.Refuse(fmt.Sprintf("container %s has the hostPort %d, which stays with the node", container.Name, port.HostPort), "use a Service instead")
		}
	}
	if container.Lifecycle == nil {
		return
	}
	// The kubelet runs these hooks during a move. Only requests to the pod itself can be intercepted.
	check := func(name string, hook *corev1.LifecycleHandler) {
		if hook != nil && hook.HTTPGet != nil && hook.HTTPGet.Host != "" {
			f.Refuse(fmt.Sprintf("the %s hook of container %s calls the host %s, and a move can't hold it off", name, container.Name, hook.HTTPGet.Host),
				"use an exec hook, or httpGet without a host")
		}
	}
	check("postStart", container.Lifecycle.PostStart)
	check("preStop", container.Lifecycle.PreStop)
}

// checkFinalizers reports finalizers of other controllers. The clone doesn't get them, because it must be possible to discard it.
func checkFinalizers(m kube.Move) (f kube.Findings) {
	for _, name := range m.Pod.Finalizers {
		switch {
		case name == batchv1.JobTrackingFinalizer, ownFinalizer(name):
		case m.Replaces():
			f.Refuse(fmt.Sprintf("the finalizer %s would keep the pod's name in use, and the target's pod needs that name", name), "remove the finalizer")
		default:
			f.Warnings = append(f.Warnings, fmt.Sprintf("the finalizer %s stays on the old Pod object", name))
		}
	}
	return f
}

// longRunning returns the containers that a move restores: sidecars and ordinary containers.
func longRunning(pod *corev1.Pod) []*corev1.Container {
	var all []*corev1.Container
	for i, container := range pod.Spec.InitContainers {
		if container.RestartPolicy != nil && *container.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			all = append(all, &pod.Spec.InitContainers[i])
		}
	}
	for i := range pod.Spec.Containers {
		all = append(all, &pod.Spec.Containers[i])
	}
	return all
}

func statuses(pod *corev1.Pod) []corev1.ContainerStatus {
	return slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
}

// statusOf returns the status of a container, which is empty if the kubelet has reported none.
func statusOf(pod *corev1.Pod, container string) corev1.ContainerStatus {
	for _, status := range statuses(pod) {
		if status.Name == container {
			return status
		}
	}
	return corev1.ContainerStatus{}
}

// notRunning returns the name of a container that should run and does not, or "".
func notRunning(pod *corev1.Pod) string {
	for _, container := range longRunning(pod) {
		if statusOf(pod, container.Name).State.Running == nil {
			return container.Name
		}
	}
	return ""
}
