package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
)

// pullsForAnnotation marks the Pod that pulls the images for a move. Its value is the move's ID.
const pullsForAnnotation = "drover.dev/pulls-for"

// digestOf returns the digest in a container's image ID, which is REPOSITORY@DIGEST, or the digest of the image's configuration.
func digestOf(imageID string) string { return imageID[strings.LastIndex(imageID, "@")+1:] }

// pinImages makes the kubelet pull the images that the source runs, even if their tags have moved since.
func pinImages(pod, source *corev1.Pod, node *corev1.Node) {
	for _, container := range longRunning(pod) {
		name, err := reference.ParseDockerRef(container.Image)
		if err != nil || container.ImagePullPolicy == corev1.PullNever || strings.Contains(container.Image, "@") {
			continue
		}
		// A node that has the tag without a digest got it from an archive, and may have no registry.
		imported := slices.ContainsFunc(node.Status.Images, func(image corev1.ContainerImage) bool {
			return slices.Contains(image.Names, name.String()) &&
				!slices.ContainsFunc(image.Names, func(n string) bool { return strings.HasPrefix(n, name.Name()+"@") })
		})
		if digest, ok := strings.CutPrefix(statusOf(source, container.Name).ImageID, name.Name()+"@"); ok && !imported {
			container.Image += "@" + digest
		}
	}
}

// compareImages checks that the containers of pod have the images that those of source still run, as far as its status says.
func compareImages(pod, source *corev1.Pod) error {
	for _, container := range longRunning(pod) {
		running := statusOf(source, container.Name)
		want, got := running.ImageID, statusOf(pod, container.Name).ImageID
		// A digest in the spec settles it. The status may differ then: an image can have several, and the runtime reports any.
		if running.State.Running != nil && got != "" && digestOf(got) != digestOf(want) && !strings.Contains(container.Image, "@") {
			return fmt.Errorf("the image %s of container %s is %s on node %s, but the pod runs %s: give both nodes the same image",
				container.Image, container.Name, digestOf(got), pod.Spec.NodeName, digestOf(want))
		}
	}
	return nil
}

// pullerFor returns a Pod that makes the kubelet fetch those of the clone's images that the node isn't known to have, or nil if
// there are none. Its containers fail to start, so nothing in the images runs.
func pullerFor(m kube.Move, clone *corev1.Pod, node *corev1.Node) *corev1.Pod {
	puller := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: clone.Namespace, Name: pullerName(m), Annotations: map[string]string{pullsForAnnotation: m.ID}},
		Spec: corev1.PodSpec{
			NodeName: node.Name, RestartPolicy: corev1.RestartPolicyNever, Tolerations: clone.Spec.Tolerations,
			ServiceAccountName: clone.Spec.ServiceAccountName, AutomountServiceAccountToken: new(false),
			ImagePullSecrets: clone.Spec.ImagePullSecrets, SecurityContext: clone.Spec.SecurityContext,
		},
	}
	for _, container := range slices.Concat(clone.Spec.InitContainers, clone.Spec.Containers) {
		names := []string{statusOf(m.Pod, container.Name).ImageID}
		if name, err := reference.ParseDockerRef(container.Image); err == nil {
			names = append(names, name.String())
		}
		if !slices.ContainsFunc(node.Status.Images, func(image corev1.ContainerImage) bool {
			return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(image.Names, name) })
		}) {
			puller.Spec.Containers = append(puller.Spec.Containers, corev1.Container{
				Name: container.Name, Image: container.Image, ImagePullPolicy: container.ImagePullPolicy,
				SecurityContext: container.SecurityContext, Command: []string{"/dev/null/drover-only-pulls-this-image"},
			})
		}
	}
	if len(puller.Spec.Containers) == 0 {
		return nil
	}
	return puller
}

func pullerName(m kube.Move) string { return "drover-pull-" + m.ID }

// startPull starts to pull images. The move goes on without that if admission rejects the puller.
func (c *cluster) startPull(ctx context.Context, m kube.Move, clone *corev1.Pod, node *corev1.Node) {
	if puller := pullerFor(m, clone, node); puller != nil {
		if err := c.api.Create(ctx, puller); err != nil && !apierrors.IsAlreadyExists(err) {
			c.log.Warn("can't pull images before the source's Pod is deleted", "move", m.ID, "error", err)
		}
	}
}

func (c *cluster) puller(ctx context.Context, m kube.Move) (*corev1.Pod, error) {
	return c.findPod(ctx, m, pullerName(m), func(p *corev1.Pod) bool { return p.Annotations[pullsForAnnotation] == m.ID })
}

// finishPull waits for the images, so that a missing one ends the move while the source's Pod still exists.
func (c *cluster) finishPull(ctx context.Context, m kube.Move) error {
	done, err := poll(ctx, pullTimeout, func() (bool, error) {
		puller, err := c.puller(ctx, m)
		if puller == nil {
			return true, err
		}
		return finished(puller) || !slices.ContainsFunc(puller.Spec.Containers, func(container corev1.Container) bool {
			return awaitsImage(statusOf(puller, container.Name))
		}), errors.Join(imageFailure(puller), compareImages(puller, m.Pod))
	})
	if err != nil {
		return err
	}
	if !done {
		return fmt.Errorf("node %s did not pull the pod's images within %s", c.self.Node, pullTimeout)
	}
	return c.removePuller(ctx, m)
}

func awaitsImage(status corev1.ContainerStatus) bool {
	waiting := status.State.Waiting
	return status.Name == "" || waiting != nil && slices.Contains([]string{"ContainerCreating", "PodInitializing", "ErrImagePull"}, waiting.Reason)
}

func (c *cluster) removePuller(ctx context.Context, m kube.Move) error {
	puller, err := c.puller(ctx, m)
	if puller == nil {
		return err
	}
	return c.deletePod(ctx, puller, 0)
}

// imageFailure returns why the kubelet can't get one of the pod's images, or nil.
func imageFailure(pod *corev1.Pod) error {
	for _, status := range statuses(pod) {
		if w := status.State.Waiting; w != nil && slices.Contains([]string{"ErrImageNeverPull", "ImagePullBackOff", "InvalidImageName"}, w.Reason) {
			return fmt.Errorf("node %s can't get the image of container %s: %s: %s", pod.Spec.NodeName, status.Name, w.Reason, w.Message)
		}
	}
	return nil
}
