package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube"
)

// parallelPods is how many pods of one selector move at once.
const parallelPods = 3

// expand advances a Migration with a selector, by giving each of its pods a child Migration.
func (l *leader) expand(ctx context.Context, m *v1alpha1.Migration) error {
	if m.Status.Phase == "" {
		return l.selectPods(ctx, m)
	}
	before, active := m.Status.DeepCopy(), 0
	for i := range m.Status.Pods {
		pod := &m.Status.Pods[i]
		if pod.Phase.Finished() {
			continue
		}
		if err := l.advance(ctx, m, i, active < parallelPods || m.Spec.Together); err != nil {
			return err
		}
		if pod.Migration != "" && !pod.Phase.Finished() {
			active++
		}
	}
	if err := l.abortBrokenGroup(ctx, m); err != nil {
		return err
	}
	summarize(m)
	if equality.Semantic.DeepEqual(before, &m.Status) {
		return nil
	}
	if err := l.Status().Update(ctx, m); err != nil {
		return err
	}
	if m.Status.Phase.Finished() {
		l.announce(m)
	}
	return nil
}

// selectPods records the pods once, so that a pod which has moved is not selected again.
func (l *leader) selectPods(ctx context.Context, m *v1alpha1.Migration) error {
	selector, err := metav1.LabelSelectorAsSelector(m.Spec.Selector)
	if err != nil {
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonInvalid, "the selector is invalid: "+err.Error(), "")
	}
	var pods corev1.PodList
	if err := l.List(ctx, &pods, client.InNamespace(m.Namespace), client.MatchingLabelsSelector{Selector: selector}); err != nil {
		return err
	}
	to := m.Spec.Target
	pods.Items = slices.DeleteFunc(pods.Items, func(pod corev1.Pod) bool {
		arrived := pod.Spec.NodeName == to.Node && (to.Cluster == "" || to.Cluster == l.cluster)
		return pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil || arrived
	})
	switch {
	case len(pods.Items) == 0:
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonNotFound,
			fmt.Sprintf("no running pod in namespace %s matches the selector, apart from any that are on the target", m.Namespace), "")
	case len(pods.Items) > v1alpha1.MaxPods:
		return l.finish(ctx, m, v1alpha1.Refused, v1alpha1.ReasonInvalid,
			fmt.Sprintf("the selector matches %d pods, and the limit is %d", len(pods.Items), v1alpha1.MaxPods), "use a narrower selector")
	}
	if err := l.setFinalizer(ctx, m, true); err != nil {
		return err
	}
	nodes, err := l.openGroup(ctx, m, pods.Items)
	if err != nil {
		setError(&m.Status, api.AsError(err))
		return l.finish(ctx, m, m.Status.Phase, m.Status.Reason, m.Status.Message, m.Status.Fix)
	}
	for i, pod := range pods.Items {
		m.Status.Pods = append(m.Status.Pods, v1alpha1.SelectedPod{Name: pod.Name, UID: pod.UID, Node: nodes[i]})
	}
	m.Status.Source.Cluster = l.cluster
	summarize(m)
	if err := l.Status().Update(ctx, m); err != nil {
		return err
	}
	l.announce(m)
	return nil
}

// advance creates, cancels or reads the child Migration of the i-th pod.
func (l *leader) advance(ctx context.Context, m *v1alpha1.Migration, i int, mayStart bool) error {
	pod, cancelled := &m.Status.Pods[i], m.DeletionTimestamp != nil
	child := &v1alpha1.Migration{}
	key := client.ObjectKey{Namespace: m.Namespace, Name: kube.DerivedName(m.Name, string(m.UID), string(pod.UID))}
	// The cache has a child before it has the parent's status that names the child: both come through one watch.
	err := l.cache.Get(ctx, key, child)
	switch {
	case client.IgnoreNotFound(err) != nil:
		return err
	case err == nil:
		pod.Migration, pod.Phase, pod.Message = key.Name, child.Status.Phase, ""
		if pod.Phase.Finished() {
			pod.Message = kube.Outcome(child)
		} else if cancelled && child.DeletionTimestamp == nil {
			return client.IgnoreNotFound(l.Delete(ctx, child))
		}
	case cancelled || pod.Migration != "":
		pod.Phase, pod.Message = v1alpha1.Cancelled, cancelledEarly
	case mayStart:
		child.ObjectMeta = metav1.ObjectMeta{
			Namespace: key.Namespace, Name: key.Name,
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: v1alpha1.GroupVersion().String(), Kind: v1alpha1.Kind, Name: m.Name, UID: m.UID, Controller: new(true),
			}},
		}
		child.Spec = *m.Spec.DeepCopy()
		child.Spec.Pod, child.Spec.PodUID, child.Spec.Selector, child.Spec.TTLSecondsAfterFinished = pod.Name, pod.UID, nil, nil
		if m.Spec.Together {
			child.Spec.Together, child.Spec.Group = false, groupOf(m)
			child.Spec.Target.Node, child.Spec.Target.NodeSelector = pod.Node, nil
		}
		switch err := client.IgnoreAlreadyExists(l.Create(ctx, child)); {
		case apierrors.IsForbidden(err) || apierrors.IsInvalid(err): // a quota or an admission policy
			pod.Phase, pod.Message = v1alpha1.Refused, clip(err.Error())
		case err != nil:
			return err
		default:
			pod.Migration = key.Name
		}
	}
	return nil
}

// summarize derives the phase of a Migration from those of its pods.
func summarize(m *v1alpha1.Migration) {
	s, count, finished := &m.Status, map[v1alpha1.Phase]int{}, 0
	for _, pod := range s.Pods {
		count[pod.Phase]++
		if pod.Phase.Finished() {
			finished++
		}
	}
	phase, reason, verb := v1alpha1.Succeeded, v1alpha1.ReasonMoved, "have moved"
	if m.Spec.DryRun {
		phase, reason, verb = v1alpha1.Feasible, v1alpha1.ReasonCanMove, "can move"
	}
	ok := count[phase]
	switch {
	case finished < len(s.Pods):
		phase, reason = v1alpha1.Running, v1alpha1.ReasonStarted
	case count[v1alpha1.Failed] > 0:
		phase, reason = v1alpha1.Failed, v1alpha1.ReasonRolledBack
	case count[v1alpha1.Cancelled] > 0:
		phase, reason = v1alpha1.Cancelled, v1alpha1.ReasonCancelled
	case count[v1alpha1.Refused] > 0:
		phase, reason = v1alpha1.Refused, v1alpha1.ReasonCannotMove
	}
	setPhase(s, phase, reason, fmt.Sprintf("%d of %d pods %s", ok, len(s.Pods), verb))
}

// parentWaits reports whether m is a child whose parent has yet to record its result.
func (l *leader) parentWaits(ctx context.Context, m *v1alpha1.Migration) (bool, error) {
	owner := metav1.GetControllerOf(m)
	if owner == nil || owner.Kind != v1alpha1.Kind || !strings.HasPrefix(owner.APIVersion, v1alpha1.Group+"/") {
		return false, nil
	}
	parent := &v1alpha1.Migration{}
	if err := l.cache.Get(ctx, client.ObjectKey{Namespace: m.Namespace, Name: owner.Name}, parent); err != nil || parent.UID != owner.UID {
		return false, client.IgnoreNotFound(err)
	}
	return slices.ContainsFunc(parent.Status.Pods, func(p v1alpha1.SelectedPod) bool { return p.UID == m.Spec.PodUID && !p.Phase.Finished() }), nil
}
