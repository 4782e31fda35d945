package claims

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube/annotation"
)

const (
	// maxSteps limits the requests of one replacement, which takes four if nobody else writes to the volume.
	maxSteps = 50

	bindInterval = 50 * time.Millisecond
	bindTimeout  = 30 * time.Second
	// resyncAnnotation is on a claim only while drover waits for it to be bound.
	resyncAnnotation = "drover.dev/resync"
)

var errContended = errors.New("something else keeps changing it")

// replace puts one of drover's volumes in place of the volume of its name, if may allows that.
func (p *Part) replace(ctx context.Context, pv *corev1.PersistentVolume, may func(*corev1.PersistentVolume) bool) error {
	move := pv.Annotations[annotation.Move]
	return p.put(ctx, pv, move, func(now *corev1.PersistentVolume) bool {
		done := now.Annotations[annotation.Move] == move && roleOf(now) == roleOf(pv) && now.DeletionTimestamp == nil
		return !done && may(now)
	})
}

// put creates pv, after deleting a volume of its name that is unwanted. Every request is conditional on what was last read, so
// both ends of a move may run it at once.
func (p *Part) put(ctx context.Context, pv *corev1.PersistentVolume, move string, unwanted func(*corev1.PersistentVolume) bool) error {
	for range maxSteps {
		now, err := find[corev1.PersistentVolume](ctx, p.client, "", pv.Name)
		switch {
		case err != nil:
		case now == nil:
			err = client.IgnoreAlreadyExists(p.client.Create(ctx, pv.DeepCopy()))
		case unwanted(now):
			err = p.stepTowardsDeletion(ctx, now, move)
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return errContended
}

// remove deletes a volume of the record's move.
func (p *Part) remove(ctx context.Context, name string, r *record) error {
	for range maxSteps {
		now, err := find[corev1.PersistentVolume](ctx, p.client, "", name)
		if now == nil || !r.owns(now) {
			return err
		}
		if err := p.stepTowardsDeletion(ctx, now, r.Move); err != nil {
			return err
		}
	}
	return errContended
}

// stepTowardsDeletion makes the next of the requests that delete a bound volume's object and leave its data alone.
func (p *Part) stepTowardsDeletion(ctx context.Context, pv *corev1.PersistentVolume, move string) error {
	var err error
	switch {
	case pv.Annotations[annotation.Move] != move || pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain:
		metav1.SetMetaDataAnnotation(&pv.ObjectMeta, annotation.Move, move)
		metav1.SetMetaDataLabel(&pv.ObjectMeta, roleLabel, string(replacing))
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
		err = p.client.Update(ctx, pv)
	case pv.DeletionTimestamp == nil:
		err = p.client.Delete(ctx, pv, client.Preconditions{UID: &pv.UID, ResourceVersion: &pv.ResourceVersion})
	default: // only now, or the protection controller would add its finalizer again
		pv.Finalizers = nil
		err = p.client.Update(ctx, pv)
	}
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}

// liveClaim returns the record's claim, or nil if it has been deleted.
func (p *Part) liveClaim(ctx context.Context, r *record) (*corev1.PersistentVolumeClaim, error) {
	claim, err := find[corev1.PersistentVolumeClaim](ctx, p.client, r.claim().Namespace, r.claim().Name)
	if claim == nil || claim.UID != r.claim().UID {
		return nil, err
	}
	return claim, nil
}

// awaitBound waits until the claim is Bound again. The volume controller marks it Lost when its volume is deleted, and looks at it
// again only after 15 s or when it changes. So this changes it.
func (p *Part) awaitBound(ctx context.Context, r *record) error {
	err := wait.PollUntilContextTimeout(ctx, bindInterval, bindTimeout, true, func(ctx context.Context) (bool, error) {
		pv, err := find[corev1.PersistentVolume](ctx, p.client, "", r.Original.Name)
		if pv == nil {
			return true, err
		}
		claim, err := p.liveClaim(ctx, r)
		if claim == nil {
			return true, err
		}
		_, marked := claim.Annotations[resyncAnnotation]
		switch {
		case pv.Status.Phase != corev1.VolumeBound: // the controller has not seen the new volume yet
			return false, nil
		case claim.Status.Phase != corev1.ClaimBound:
			return false, p.annotate(ctx, claim, fmt.Sprintf("%q", claim.ResourceVersion))
		case marked:
			return true, p.annotate(ctx, claim, "null")
		}
		return true, nil
	})
	if wait.Interrupted(err) {
		return fmt.Errorf("waiting for kube-controller-manager to bind the claim: %w", err)
	}
	return err
}

func (p *Part) annotate(ctx context.Context, claim *corev1.PersistentVolumeClaim, jsonValue string) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, resyncAnnotation, jsonValue)
	return client.IgnoreNotFound(p.client.Patch(ctx, claim, client.RawPatch(types.MergePatchType, patch)))
}
