package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// Limits on a move that a peer describes. The API server stores no larger object by default.
const (
	maxObjectBytes = 1536 << 10
	maxListLength  = 256
)

// validate checks the form of a move that a peer has sent to the node self.
func validate(m kube.Move, self kube.Place) error {
	switch {
	case m.Pod == nil || m.Pod.UID == "":
		return errors.New("it has no Pod object")
	case m.Target != self || m.Source == self:
		return fmt.Errorf("it is not a move from another node to %s", self.Node)
	case m.Pod.Spec.NodeName != m.Source.Node:
		return errors.New("its pod is not on its source node")
	case m.Pod.Size() > maxObjectBytes:
		return fmt.Errorf("its Pod object is larger than %d bytes", maxObjectBytes)
	case max(len(m.NodeSelector), len(m.Claims), len(m.Pod.Spec.Volumes), len(m.Pod.Spec.Containers), len(m.Pod.Spec.InitContainers)) > maxListLength:
		return fmt.Errorf("it has more than %d containers, volumes or node labels", maxListLength)
	}
	for _, label := range []string{m.ID, m.Pod.Namespace} {
		if len(validation.IsDNS1123Label(label)) > 0 {
			return fmt.Errorf("%.64q is not a DNS label", label)
		}
	}
	names := []string{m.Pod.Name, m.TargetName}
	owner := metav1.GetControllerOf(m.Pod)
	if w := m.Workload; w != nil {
		names = append(names, w.Name)
		switch {
		case owner == nil || !supported(owner):
			return errors.New("its pod has no controller whose pods can move")
		case (w.Kind != owner.Kind || w.Name != owner.Name) && (w.Kind != kindDeployment || owner.Kind != kindReplicaSet):
			return errors.New("its workload does not control its pod")
		case m.CrossesClusters() && (w.Kind == kindJob || w.Template == nil || w.Template.Size() > maxObjectBytes):
			return errors.New("its workload can't give a pod to another cluster")
		}
	} else if owner != nil {
		return errors.New("its pod has a controller, but it names no workload")
	}
	for _, name := range names {
		if len(validation.IsDNS1123Subdomain(name)) > 0 {
			return fmt.Errorf("%.64q is not the name of an object", name)
		}
	}
	if m.TargetName != targetName(m) {
		return fmt.Errorf("the target's pod must be named %s", targetName(m))
	}
	return nil
}

// admit decides whether the source may send this pod here at all. A cluster that is refused learns nothing else about this one.
func (c *cluster) admit(ctx context.Context, m kube.Move) (kube.Findings, error) {
	var f kube.Findings
	if err := validate(m, c.self); err != nil {
		return f, fmt.Errorf("the source sent an invalid move: %w", err)
	}
	if m.CrossesClusters() {
		var namespace corev1.Namespace
		if _, err := c.get(ctx, "", m.Pod.Namespace, &namespace); err != nil {
			return f, err
		}
		if !accepts(&namespace, m.Source.Cluster) {
			f.Refuse(fmt.Sprintf("cluster %s has no namespace %s that accepts pods from cluster %s", c.self.Cluster, m.Pod.Namespace, m.Source.Cluster),
				fmt.Sprintf("in cluster %s: kubectl annotate namespace %s %s=%s", c.self.Cluster, m.Pod.Namespace, annotation.AcceptFrom, m.Source.Cluster))
		}
	}
	return f, nil
}

// mayArrive repeats the checks that protect this cluster, because a peer can skip preflight.
func (c *cluster) mayArrive(ctx context.Context, m kube.Move) error {
	f, err := c.admit(ctx, m)
	if err != nil {
		return err
	}
	f.Add(checkMovable(m.Pod))
	return firstRefusal(f)
}

func firstRefusal(f kube.Findings) error {
	if len(f.Refusals) == 0 {
		return nil
	}
	return fmt.Errorf("%s (%s)", f.Refusals[0].Reason, f.Refusals[0].Fix)
}

func accepts(namespace *corev1.Namespace, from string) bool {
	return slices.Contains(acceptedClusters(namespace), from)
}

func acceptedClusters(namespace *corev1.Namespace) (names []string) {
	for name := range strings.SplitSeq(namespace.Annotations[annotation.AcceptFrom], ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	return names
}
