package objects

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// removalTimeout is how long a node may take to remove a pod, beyond the pod's grace period.
const removalTimeout = 30 * time.Second

func podStatus(v state.View, o state.Object) state.ObjectStatus {
	if p, ok := v.Pod(o.QualifiedName()); ok && p.Object == o.Version() {
		s := state.ObjectStatus{Phase: "Placed"}
		if v.FeatureLevel() >= state.LevelNetwork {
			s.Desired = 1
		}
		if v.PodReady(p.UID) {
			s.Ready = 1
		}
		return s
	}
	if o.Status.Phase == "" {
		return state.ObjectStatus{Phase: "Waiting", Reason: "it is being created"}
	}
	return o.Status
}

// podOf decodes a stored manifest for display. It was validated, so at worst a newer agent's fields are missing.
func podOf(manifest []byte) (p corev1.Pod) {
	_ = json.Unmarshal(manifest, &p)
	return p
}

// Namespace returns the [api.Pod.Namespace] of the pod with that mesh name and manifest.
func Namespace(name string, manifest []byte) string {
	if !strings.Contains(name, ".") {
		return ""
	}
	if namespace := podOf(manifest).Namespace; namespace != state.DefaultNamespace {
		return namespace
	}
	return ""
}

// PendingUpdate says why a pod does not match its object yet, or returns "".
func PendingUpdate(v state.View, p state.Pod) string {
	if o, ok := v.ObjectNamed(state.ObjectPod, p.Name); ok && p.Object != o.Version() && o.Status.Reason != "" {
		return "an update is waiting: " + o.Status.Reason
	}
	return ""
}

// WaitingPods implements [api.Objects].
func (s *Service) WaitingPods() (pods []api.Pod) {
	v := s.State.View()
	for _, o := range v.Objects(state.ObjectPod) {
		name := o.QualifiedName()
		if _, placed := v.Pod(name); placed {
			continue
		}
		status, spec := podStatus(v, o), podOf(o.Manifest).Spec
		p := api.Pod{
			Name: name, Namespace: Namespace(name, o.Manifest), Phase: api.PodPending, Reason: status.Reason, Created: o.Created, Manifest: o.Manifest,
		}
		if phase := api.PodPhase(status.Phase); phase == api.PodSucceeded || phase == api.PodFailed {
			p.Phase = phase
		}
		for i, c := range slices.Concat(spec.InitContainers, spec.Containers) {
			p.Containers = append(p.Containers, api.Container{Name: c.Name, Image: c.Image, Init: i < len(spec.InitContainers)})
		}
		pods = append(pods, p)
	}
	return pods
}

// RemoveAppliedPod implements [api.Objects].
func (s *Service) RemoveAppliedPod(ctx context.Context, name string) (bool, error) {
	what := "removing pod " + name
	v, err := s.Reader.View(ctx, what)
	if err != nil {
		return false, err
	}
	o, ok := v.ObjectNamed(state.ObjectPod, name)
	if !ok {
		return false, nil
	}
	if err := s.delete(ctx, what, o); err != nil {
		return false, err
	}
	p, remains := s.State.View().Pod(name)
	return !remains || p.Object.UID != "", nil // the object may not have adopted a pod from pod run yet
}

// awaitRemoval waits until the pod of a deleted object is gone.
func (s *Service) awaitRemoval(ctx context.Context, o state.Object) error {
	grace := *cmp.Or(podOf(o.Manifest).Spec.TerminationGracePeriodSeconds, new(int64(corev1.DefaultTerminationGracePeriodSeconds)))
	ctx, cancel := context.WithTimeout(ctx, time.Duration(grace)*time.Second+removalTimeout)
	defer cancel()
	for changed := s.State.Watch(ctx); ; {
		p, ok := s.State.View().Pod(o.QualifiedName())
		if !ok || p.Object.UID != o.UID {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return api.Errorf(api.Unavailable, "removing pod "+p.Name, "it is marked as deleted, but %s has not removed it yet", p.Node).
				WithCure("the node does that as soon as it can; see drover node ls")
		}
	}
}
