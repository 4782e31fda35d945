package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

const (
	// policyName names the chart's ValidatingAdmissionPolicy and its binding.
	policyName = "drover-reservations"
	// enforceTimeout covers the 30 s in which an API server may not yet know of a new CustomResourceDefinition.
	enforceTimeout = 40 * time.Second
	// workloadHold is how long a workload can't create pods if an agent dies during a hand-over.
	workloadHold = 2 * time.Minute
)

var errNotEnforced = errors.New("the ValidatingAdmissionPolicy " + policyName + " is not in force")

// A reservation is the spec of a Reservation, the parameter of the chart's admission policy. While it exists, only drover can
// create the pods that it describes. A move has at most one in each cluster, named by the move's ID.
type reservation struct {
	// PodName reserves a name, with no time limit.
	PodName string `json:"podName,omitempty"`
	// Deleted records that the move, and nobody else, has deleted the Pod of that name.
	Deleted bool `json:"deleted,omitempty"`
	// OwnerUID stops that controller from creating pods until Expires.
	OwnerUID types.UID    `json:"ownerUID,omitempty"`
	Expires  *metav1.Time `json:"expires,omitempty"`
}

func reservationObject(m kube.Move) *unstructured.Unstructured {
	var object unstructured.Unstructured
	object.SetAPIVersion("drover.dev/v1alpha1")
	object.SetKind("Reservation")
	object.SetNamespace(m.Pod.Namespace)
	object.SetName(m.ID)
	return &object
}

// deletedByMove reports whether the move has deleted the source's Pod and has not created it again.
func (c *cluster) deletedByMove(ctx context.Context, m kube.Move) (bool, error) {
	object := reservationObject(m)
	if found, err := c.get(ctx, m.Pod.Namespace, m.ID, object); !found && !meta.IsNoMatchError(err) {
		return false, err
	}
	deleted, _, err := unstructured.NestedBool(object.Object, "spec", "deleted")
	return deleted, err
}

// writeReservation creates or replaces the move's reservation.
func (c *cluster) writeReservation(ctx context.Context, m kube.Move, r reservation) error {
	spec, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&r)
	if err != nil {
		return err
	}
	object := reservationObject(m)
	object.Object["spec"] = spec
	if err := c.api.Apply(ctx, client.ApplyConfigurationFromUnstructured(object), client.FieldOwner("drover"), client.ForceOwnership); err != nil {
		return fmt.Errorf("writing the Reservation %s: %w", m.ID, err)
	}
	return nil
}

// reserve writes the move's reservation, and waits until the API server rejects a pod that owner creates.
func (c *cluster) reserve(ctx context.Context, m kube.Move, r reservation, owner *metav1.OwnerReference) error {
	var last error
	done, err := poll(ctx, enforceTimeout, func() (bool, error) {
		// The other end may finish the same hand-over meanwhile, and delete the reservation.
		if err := c.writeReservation(ctx, m, r); err != nil {
			return false, err
		}
		probe := copyPod(m.Pod, m.TargetName, c.self.Node, m.ID)
		delete(probe.Annotations, annotation.Move)
		probe.OwnerReferences = nil
		setController(probe, owner)
		last = c.api.Create(ctx, probe, client.DryRunAll)
		return last != nil && strings.Contains(last.Error(), policyName), nil
	})
	if err != nil || done {
		return err
	}
	if last != nil && !apierrors.IsAlreadyExists(last) {
		return fmt.Errorf("%w, or something else rejects the pod first: %w", errNotEnforced, last)
	}
	return errNotEnforced
}

func (c *cluster) reserveName(ctx context.Context, m kube.Move) error {
	return c.reserve(ctx, m, reservation{PodName: m.Pod.Name}, nil)
}

// holdWorkload keeps a controller from creating pods. The move is past its point of no return, so it goes on if the policy or
// the namespace is gone. The controller may then create a pod, which it deletes again after the hand-over.
func (c *cluster) holdWorkload(ctx context.Context, m kube.Move, owner *metav1.OwnerReference) error {
	err := c.reserve(ctx, m, reservation{OwnerUID: owner.UID, Expires: new(metav1.NewTime(c.serverTime(ctx, m).Add(workloadHold)))}, owner)
	if errors.Is(err, errNotEnforced) || meta.IsNoMatchError(err) || apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		c.log.Warn("the workload may start an extra pod during the hand-over", "move", m.ID, "error", err)
		return nil
	}
	return err
}

// serverTime returns the API server's time, by which a Reservation expires. This node's clock may be minutes off.
func (c *cluster) serverTime(ctx context.Context, m kube.Move) time.Time {
	probe := reservationObject(m)
	probe.SetName(m.ID + "-clock")
	probe.Object["spec"] = map[string]any{}
	if c.api.Create(ctx, probe, client.DryRunAll) != nil || probe.GetCreationTimestamp().Time.IsZero() { // writing the real one reports the error
		return time.Now()
	}
	return probe.GetCreationTimestamp().Time
}

func (c *cluster) unreserve(ctx context.Context, m kube.Move) error {
	if err := c.api.Delete(ctx, reservationObject(m)); client.IgnoreNotFound(err) != nil && !meta.IsNoMatchError(err) {
		return fmt.Errorf("deleting the Reservation %s: %w", m.ID, err)
	}
	return nil
}

func (c *cluster) checkPolicy(ctx context.Context, f *kube.Findings) error {
	for _, object := range []client.Object{&admissionv1.ValidatingAdmissionPolicy{}, &admissionv1.ValidatingAdmissionPolicyBinding{}} {
		found, err := c.get(ctx, "", policyName, object)
		if err != nil && !meta.IsNoMatchError(err) {
			return err
		}
		if !found {
			f.Refuse(fmt.Sprintf("cluster %s lacks the ValidatingAdmissionPolicy %s or its binding, which keep a second pod from starting", c.self.Cluster, policyName),
				"install drover's chart again; it needs Kubernetes 1.30 or later")
			break
		}
	}
	return nil
}
