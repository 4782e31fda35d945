package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
)

const (
	// scaledForAnnotation, on a workload, lists the last moves that changed its replicas. It is written together with them, so a
	// repeated attempt changes nothing.
	scaledForAnnotation = "drover.dev/scaled-for"
	rememberedMoves     = 128
)

func scaledFor(w *workload, moveID string) bool {
	return slices.Contains(strings.Fields(w.GetAnnotations()[scaledForAnnotation]), moveID)
}

// scale adds the moved pod to the replicas of this cluster's workload (delta 1) or removes it (delta -1), once for each move.
func (c *cluster) scale(ctx context.Context, m kube.Move, uid types.UID, delta int32) error {
	var w *workload
	err := retryConflicts(func() (err error) {
		if w, err = c.workload(ctx, m.Pod.Namespace, m.Workload.Kind, m.Workload.Name, uid); w == nil || scaledFor(w, m.ID) {
			return err
		}
		before := w.DeepCopyObject().(client.Object)
		if err := resize(w, m.Pod.Name, delta); err != nil {
			return err
		}
		annotations := w.GetAnnotations()
		if annotations == nil {
			annotations = map[string]string{}
		}
		moves := append(strings.Fields(annotations[scaledForAnnotation]), m.ID)
		annotations[scaledForAnnotation] = strings.Join(moves[max(0, len(moves)-rememberedMoves):], " ")
		w.SetAnnotations(annotations)
		return c.patch(ctx, before, w.Object)
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("scaling the %s %s: %w", m.Workload.Kind, m.Workload.Name, err)
	}
	if w == nil || w.kind != kindDeployment {
		return nil
	}
	return c.awaitController(ctx, m, &metav1.OwnerReference{Kind: w.kind, Name: w.GetName(), UID: w.GetUID()})
}

// resize changes a workload's spec so that it has one pod more or less. A StatefulSet's ordinals are one range, so it can gain or
// lose only a pod at either end of that.
func resize(w *workload, podName string, delta int32) error {
	set, ok := w.Object.(*appsv1.StatefulSet)
	if !ok {
		*w.replicas = max(0, *w.replicas+delta)
		return nil
	}
	suffix, ok := strings.CutPrefix(podName, set.Name+"-")
	parsed, err := strconv.ParseUint(suffix, 10, 31)
	if !ok || err != nil {
		return fmt.Errorf("%s is not the name of one of its pods", podName)
	}
	ordinal, first := int32(parsed), firstOrdinal(set)
	start, last := first, first+*w.replicas-1
	switch inside := first <= ordinal && ordinal <= last; {
	case inside == (delta > 0): // someone has scaled it already
		return nil
	case delta > 0 && (*w.replicas == 0 || ordinal == first-1):
		start = ordinal
	case delta > 0 && ordinal == last+1, delta < 0 && ordinal == last:
	case delta < 0 && ordinal == first:
		start++
	default:
		return fmt.Errorf("it runs the ordinals %d to %d, and moving %d would leave a gap", first, last, ordinal)
	}
	*w.replicas += delta
	if start != first {
		set.Spec.Ordinals = &appsv1.StatefulSetOrdinals{Start: start}
	}
	return nil
}

func firstOrdinal(set *appsv1.StatefulSet) int32 {
	if set.Spec.Ordinals == nil {
		return 0
	}
	return set.Spec.Ordinals.Start
}
